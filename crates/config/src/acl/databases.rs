//! The databases that a selector allows, in Valkey's syntax: `alldbs`, `resetdbs` and `db=0,1`.

use std::collections::BTreeSet;
use std::num::IntErrorKind;

use super::rule_error::RuleError;

/// The numbers need not exist on this server, so that a file of users fits servers with any `databases`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Databases {
    All,
    Only(BTreeSet<u32>),
}

/// Why the list of a `db=` rule is invalid.
#[derive(PartialEq, Eq)]
pub(super) enum ListError {
    Syntax,
    OutOfRange,
}

impl From<ListError> for RuleError {
    fn from(_: ListError) -> Self {
        RuleError::Syntax
    }
}

impl Databases {
    pub const NONE: Databases = Databases::Only(BTreeSet::new());

    /// Parses what follows `db=`.
    pub fn parse(list: &[u8]) -> Result<Self, ListError> {
        let list = str::from_utf8(list).map_err(|_| ListError::Syntax)?;
        let number = |text: &str| match text.parse::<i32>().map_err(|it| *it.kind()) {
            Ok(number) => u32::try_from(number).map_err(|_| ListError::OutOfRange),
            Err(IntErrorKind::PosOverflow | IntErrorKind::NegOverflow) => {
                Err(ListError::OutOfRange)
            }
            Err(_) => Err(ListError::Syntax),
        };
        let numbers = list.split(',').map(number).collect::<Result<_, _>>();
        numbers.map(Databases::Only)
    }

    /// Returns the rule that allows them; empty for none.
    pub fn rule(&self) -> String {
        match self {
            Databases::All => "alldbs".to_owned(),
            Databases::Only(numbers) if numbers.is_empty() => String::new(),
            Databases::Only(numbers) => {
                let numbers = Vec::from_iter(numbers.iter().map(u32::to_string));
                format!("db={}", numbers.join(","))
            }
        }
    }
}
