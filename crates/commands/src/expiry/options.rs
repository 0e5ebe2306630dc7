//! The options of the commands that read or add elements and set their expiry: `HGETEX`, `HSETEX`, `SADDEX`.

use coterie_executor::CommandError;
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;

use super::elements::{FIELDS, Family, MEMBERS, resolve};
use super::{Form, MILLISECONDS, SECONDS, UNIX_MILLISECONDS, UNIX_SECONDS};

/// The differences between the commands.
pub(crate) struct Grammar {
    command: &'static str,
    family: &'static Family,
    /// Number of arguments for each field.
    width: usize,
    /// The option about expiry that takes no time, and its meaning.
    timeless: (&'static str, Expiry),
    /// The options that all fields must exist, and that none may.
    conditions: Option<[&'static str; 2]>,
    has_key_conditions: bool,
}

pub(crate) const HGETEX: Grammar = Grammar {
    command: "hgetex",
    family: FIELDS,
    width: 1,
    timeless: ("PERSIST", Expiry::Remove),
    conditions: None,
    has_key_conditions: false,
};
pub(crate) const HSETEX: Grammar = Grammar {
    command: "hsetex",
    family: FIELDS,
    width: 2,
    timeless: ("KEEPTTL", Expiry::Keep),
    conditions: Some(["FXX", "FNX"]),
    has_key_conditions: true,
};
pub(crate) const SADDEX: Grammar = Grammar {
    command: "saddex",
    family: MEMBERS,
    width: 1,
    timeless: ("KEEPTTL", Expiry::Keep),
    conditions: Some(["MXX", "MNX"]),
    has_key_conditions: false,
};

/// A change to the expiry of the named fields.
#[derive(Clone, Copy)]
pub(crate) enum Expiry {
    Keep,
    Remove,
    /// They expire at this time, in Unix milliseconds.
    At(u64),
    /// The time has passed, so they are deleted.
    Passed,
}

/// The options, which may come in any order.
#[derive(Default)]
pub(crate) struct Options {
    /// Positions of the fields, with their values if there are any.
    pub fields: std::ops::Range<usize>,
    pub expiry: Option<Expiry>,
    /// Whether all fields must exist, or none may.
    pub must_exist: Option<bool>,
    /// `XX` or `NX` of Valkey: the same for the key.
    pub key_must_exist: Option<bool>,
}

impl Options {
    pub fn parse(
        request: Request<'_>,
        grammar: &Grammar,
        now_ms: u64,
    ) -> Result<Self, CommandError> {
        let mut options = Options::default();
        let mut at = 2;
        while let Some(word) = request.get(at) {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            let (timeless, meaning) = grammar.timeless;
            let form = form_of(word);
            at += 1;
            if grammar.family.is_keyword(word) {
                at = options.read_fields(request, at, grammar)?;
            } else if (form.is_some() || is(timeless)) && options.expiry.is_some() {
                return Err(CommandError::err(format_args!(
                    "Only one of EX, PX, EXAT, PXAT or {timeless} arguments can be specified"
                )));
            } else if let Some(form) = form {
                let text = request
                    .get(at)
                    .ok_or(CommandError::line("ERR missing expire time"))?;
                let time = resolve(form, text, now_ms, grammar.command)?;
                options.expiry = Some(if time > now_ms {
                    Expiry::At(time)
                } else {
                    Expiry::Passed
                });
                at += 1;
            } else if is(timeless) {
                options.expiry = Some(meaning);
            } else if grammar.has_key_conditions && (is("XX") || is("NX")) {
                if options.key_must_exist.replace(is("XX")) == Some(is("NX")) {
                    return Err(CommandError::Syntax);
                }
            } else if let Some([all, none]) = grammar.conditions
                && (is(all) || is(none))
            {
                if options.must_exist.replace(is(all)).is_some() {
                    return Err(CommandError::err(format_args!(
                        "Only one of {all} or {none} arguments can be specified"
                    )));
                }
            } else {
                return Err(CommandError::quoting("ERR unknown argument: ", word, ""));
            }
        }
        if options.fields.is_empty() {
            return Err(grammar.family.missing_keyword());
        }
        Ok(options)
    }

    /// Parses the number of fields at this position. Returns the position after them.
    fn read_fields(
        &mut self,
        request: Request<'_>,
        at: usize,
        grammar: &Grammar,
    ) -> Result<usize, CommandError> {
        if !self.fields.is_empty() {
            return Err(grammar.family.repeated_keyword());
        }
        let count = request
            .get(at)
            .ok_or(CommandError::Arity(grammar.command.into()))?;
        let count = parse_i64(count);
        let count = count.filter(|count| (1..=i32::MAX.into()).contains(count));
        let noun = grammar.family.noun;
        let count =
            count.ok_or_else(|| CommandError::err(format_args!("invalid number of {noun}s")))?;
        self.fields = at + 1..at + 1 + count as usize * grammar.width;
        if self.fields.end > request.len() {
            return Err(CommandError::line("ERR wrong number of arguments"));
        }
        Ok(self.fields.end)
    }
}

/// Returns the format of the time that follows an option; `None` if the option takes none.
pub(crate) fn form_of(word: &[u8]) -> Option<Form> {
    let forms = [
        ("EX", SECONDS),
        ("PX", MILLISECONDS),
        ("EXAT", UNIX_SECONDS),
        ("PXAT", UNIX_MILLISECONDS),
    ];
    let found = forms
        .iter()
        .find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
    found.map(|(_, form)| *form)
}
