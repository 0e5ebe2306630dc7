//! The regular expressions of `=~`, whose compilation and matching are both paid from the budget.

use std::collections::BTreeMap;

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{NFA, WhichCaptures};

use crate::budget::{Budget, Exhausted};

/// The most memory of a compiled expression, and of the states that matching it keeps.
const AUTOMATON_BYTES_MAX: usize = 1 << 20;
/// The steps for each byte of an expression. Folding the case of a Unicode class is slow.
const STEPS_PER_PATTERN_BYTE: usize = 128;

/// The expressions that a selection has met. An invalid one has no automaton, and matches nothing.
#[derive(Default)]
pub struct Patterns(BTreeMap<String, Option<Box<Automaton>>>);

struct Automaton {
    nfa: NFA,
    lazy: Option<(DFA, Cache)>,
}

impl Patterns {
    /// Returns whether an expression matches some part of a text.
    pub fn is_match(
        &mut self,
        pattern: &str,
        text: &[u8],
        budget: &Budget,
    ) -> Result<bool, Exhausted> {
        if let Some(known) = self.0.get_mut(pattern) {
            return known
                .as_mut()
                .map_or(Ok(false), |automaton| automaton.is_match(text, budget));
        }
        self.0
            .insert(pattern.into(), Automaton::new(pattern, budget)?);
        self.is_match(pattern, text, budget)
    }
}

impl Automaton {
    fn new(pattern: &str, budget: &Budget) -> Result<Option<Box<Automaton>>, Exhausted> {
        budget.allow_long()?;
        budget.spend((pattern.len() + 1) * STEPS_PER_PATTERN_BYTE)?;
        let config = NFA::config()
            .nfa_size_limit(Some(AUTOMATON_BYTES_MAX))
            .which_captures(WhichCaptures::Implicit);
        let nfa = match NFA::compiler().configure(config).build(pattern) {
            Ok(nfa) => nfa,
            Err(error) if error.size_limit().is_some() => return Err(Exhausted),
            Err(_) => return Ok(None),
        };
        budget.spend_bytes(nfa.memory_usage())?;
        let config = (DFA::config().cache_capacity(AUTOMATON_BYTES_MAX))
            .minimum_cache_clear_count(Some(0))
            .unicode_word_boundary(true);
        let dfa = DFA::builder()
            .configure(config)
            .build_from_nfa(nfa.clone())
            .ok();
        let lazy = dfa.map(|dfa| (dfa.clone(), dfa.create_cache()));
        Ok(Some(Box::new(Automaton { nfa, lazy })))
    }

    /// Tries the lazy DFA, which takes linear time but may give up, and then simulates the NFA at its worst-case price.
    fn is_match(&mut self, text: &[u8], budget: &Budget) -> Result<bool, Exhausted> {
        let input = Input::new(text).earliest(true);
        if let Some((dfa, cache)) = &mut self.lazy {
            let before = cache.memory_usage();
            let result = dfa.try_search_fwd(cache, &input);
            budget.spend_bytes(cache.memory_usage().saturating_sub(before))?;
            match result {
                Ok(found) => return Ok(found.is_some()),
                Err(_) => self.lazy = None,
            }
        }
        budget.spend_bytes((text.len() + 1).saturating_mul(self.nfa.states().len()))?;
        let machine = PikeVM::new_from_nfa(self.nfa.clone()).map_err(|_| Exhausted)?;
        Ok(machine.is_match(&mut machine.create_cache(), input))
    }
}
