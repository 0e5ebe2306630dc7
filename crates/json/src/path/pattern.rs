//! The regular expressions of `=~`, whose compilation and matching are both paid from the budget.

use std::collections::BTreeMap;
use std::convert::Infallible;

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag};

use crate::budget::{Budget, Exhausted};

/// The most memory of a compiled expression, and of the states that matching it keeps.
const AUTOMATON_BYTES_MAX: usize = 1 << 20;
/// The steps for each byte of an expression. Folding the case of a Unicode class is slow.
const STEPS_PER_PATTERN_BYTE: usize = 128;
/// The further steps for a class that may span all of Unicode, whose case is folded one character at a time.
const STEPS_PER_WIDE_FOLD: usize = 1 << 15;
/// The most characters in a range that does not count as wide.
const NARROW_RANGE_MAX: u32 = 1 << 15;

/// The expressions that a request has met. An invalid one has no automaton, and matches nothing.
#[derive(Default)]
pub struct Patterns(BTreeMap<String, Option<Box<Automaton>>>);

struct Automaton {
    nfa: NFA,
    lazy: Option<(DFA, Cache)>,
}

impl Patterns {
    /// Returns whether an expression matches some part of a text.
    pub(crate) fn is_match(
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
        let Ok(syntax) = ast::parse::Parser::new().parse(pattern) else {
            return Ok(None);
        };
        let Ok(folds) = ast::visit(&syntax, WideFolds::default());
        budget.spend(folds * STEPS_PER_WIDE_FOLD)?;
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

/// Counts the wide classes that follow the flag `i`.
#[derive(Default)]
struct WideFolds {
    ignores_case: bool,
    count: usize,
}

impl WideFolds {
    fn note(&mut self, is_wide: bool) -> Result<(), Infallible> {
        self.count += usize::from(is_wide && self.ignores_case);
        Ok(())
    }
}

impl ast::Visitor for WideFolds {
    type Output = usize;
    type Err = Infallible;

    fn finish(self) -> Result<usize, Infallible> {
        Ok(self.count)
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Infallible> {
        let flags = match node {
            Ast::Flags(set) => Some(&set.flags),
            Ast::Group(group) => group.flags(),
            _ => None,
        };
        self.ignores_case |=
            flags.and_then(|it| it.flag_state(Flag::CaseInsensitive)) == Some(true);
        self.note(matches!(node, Ast::ClassUnicode(_)))
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        self.note(match item {
            ClassSetItem::Unicode(_) | ClassSetItem::Bracketed(_) => true,
            ClassSetItem::Ascii(class) => class.negated,
            ClassSetItem::Perl(class) => class.negated,
            ClassSetItem::Range(range) => {
                u32::from(range.end.c).abs_diff(range.start.c.into()) > NARROW_RANGE_MAX
            }
            _ => false,
        })
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), Infallible> {
        self.note(true)
    }
}
