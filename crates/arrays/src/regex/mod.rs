//! The regular expressions of `ARGREP`, which match bytes in linear time.

mod posix;

use coterie_protocol::text::glob::Case;
use coterie_types::command::{Error, Outcome};
use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::syntax;

/// The most memory of the compiled expressions of one command.
const AUTOMATA_BYTES_MAX: usize = 16 << 20;
/// The memory of the states that matching an expression keeps.
const CACHE_BYTES: usize = 256 << 10;
/// How often a command may discard those. After that, each new state must serve [`BYTES_PER_STATE_MIN`] bytes of text.
const CLEARS_MAX: usize = 512;
const BYTES_PER_STATE_MIN: usize = 16;
/// Compilation is recursive.
const NESTING_MAX: u32 = 100;

const TOO_COMPLEX: Error = Error::line("ERR regular expression is too complex");

pub struct Regex {
    automaton: DFA,
    cache: Cache,
}

impl Regex {
    /// Compiles one of `count` expressions, which share the limits.
    pub fn new(pattern: &[u8], case: Case, count: usize) -> Outcome<Regex> {
        let syntax = syntax::Config::new()
            .unicode(false)
            .utf8(false)
            .dot_matches_new_line(true)
            .case_insensitive(case != Case::Sensitive)
            .nest_limit(NESTING_MAX);
        let compiler = NFA::config()
            .utf8(false)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(AUTOMATA_BYTES_MAX / count));
        let matcher = DFA::config()
            .cache_capacity(CACHE_BYTES)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(CLEARS_MAX / count))
            .minimum_bytes_per_state(Some(BYTES_PER_STATE_MIN));
        let built = DFA::builder()
            .syntax(syntax)
            .thompson(compiler)
            .configure(matcher)
            .build(&posix::translate(pattern)?);
        let automaton = built.map_err(|_| TOO_COMPLEX)?;
        Ok(Regex {
            cache: automaton.create_cache(),
            automaton,
        })
    }

    /// Returns the most steps for one byte of text.
    pub fn states(&self) -> usize {
        self.automaton.get_nfa().states().len()
    }

    pub(crate) fn is_match(&mut self, text: &[u8]) -> Outcome<bool> {
        let found = self
            .automaton
            .try_search_fwd(&mut self.cache, &Input::new(text).earliest(true));
        found.map(|it| it.is_some()).map_err(|_| TOO_COMPLEX)
    }
}
