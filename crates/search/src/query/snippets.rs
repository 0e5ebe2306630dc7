//! Parses `HIGHLIGHT` and `SUMMARIZE`, and finds the returned fields that they apply to.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Columns, Origin};
use crate::args::{Args, property};
use crate::content::Form;
use crate::definition::Definition;
use crate::error::{Result, invalid, shown};
use crate::pipeline::{Snippets, Style, Summary, Tags};

/// A name in `RETURN`, and its column.
pub(super) type Returned<'a> = (&'a [u8], usize);

/// The options of all clauses of one kind. A later clause replaces an earlier one for the same fields.
#[derive(Default)]
struct Clauses<T> {
    /// By the place of the field that they name.
    named: BTreeMap<usize, Arc<T>>,
    /// Those of a clause without `FIELDS`, for all other fields.
    others: Option<Arc<T>>,
}

impl<T> Clauses<T> {
    fn add(&mut self, fields: Vec<usize>, options: T) {
        let options = Arc::new(options);
        match fields.is_empty() {
            true => self.others = Some(options),
            false => (self.named).extend(fields.into_iter().map(|it| (it, options.clone()))),
        }
    }

    fn is_empty(&self) -> bool {
        self.named.is_empty() && self.others.is_none()
    }

    fn of(&self, field: usize) -> Option<Arc<T>> {
        self.named.get(&field).or(self.others.as_ref()).cloned()
    }
}

#[derive(Default)]
pub(super) struct SnippetRequest {
    highlight: Clauses<Tags>,
    summarize: Clauses<Summary>,
}

impl SnippetRequest {
    pub(crate) fn parse_highlight(
        &mut self,
        args: &mut Args<'_>,
        definition: &Definition,
    ) -> Result<()> {
        let fields = parse_fields(args, definition)?;
        let mut option = Tags::default();
        if args.eat("TAGS") {
            option.open = args.value("TAGS")?.to_vec();
            option.close = args.value("TAGS")?.to_vec();
        }
        self.highlight.add(fields, option);
        Ok(())
    }

    pub(crate) fn parse_summarize(
        &mut self,
        args: &mut Args<'_>,
        definition: &Definition,
    ) -> Result<()> {
        let fields = parse_fields(args, definition)?;
        let mut option = Summary::default();
        loop {
            if args.eat("FRAGS") {
                option.fragments = args.count("FRAGS")?.max(1);
            } else if args.eat("LEN") {
                option.words = args.count("LEN")?.max(1);
            } else if args.eat("SEPARATOR") {
                option.separator = args.value("SEPARATOR")?.to_vec();
            } else {
                break;
            }
        }
        self.summarize.add(fields, option);
        Ok(())
    }

    /// Returns the step, if either option was given. Without `returned`, the reply has all fields.
    pub(crate) fn into_step(
        self,
        definition: &Definition,
        columns: &mut Columns<'_>,
        returned: Option<&[Returned<'_>]>,
    ) -> Result<Option<Snippets>> {
        if self.highlight.is_empty() && self.summarize.is_empty() {
            return Ok(None);
        }
        check_support(definition, columns, returned.is_some())?;
        let style_of = |field: usize| {
            let style = Style {
                tags: self.highlight.of(field),
                summary: self.summarize.of(field),
            };
            (definition.fields[field].is_text()
                && (style.tags.is_some() || style.summary.is_some()))
            .then_some(style)
        };
        let in_columns = Vec::from_iter((returned.unwrap_or_default().iter()).filter_map(
            |&(name, column)| Some((column, style_of(definition.place_or_identifier(name)?)?)),
        ));
        let in_hash = (definition.fields.iter().enumerate())
            .filter(|_| returned.is_none())
            .filter_map(|(place, field)| Some((field.selector.name.clone(), style_of(place)?)))
            .collect();
        let language = (definition.language_field.clone()).map(|it| Origin::Loaded(it, Form::Text));
        Ok(Some(Snippets {
            words: columns.add(Origin::Words)?,
            language: language.map(|it| columns.add(it)).transpose()?,
            default_language: definition.language,
            in_columns,
            in_hash,
        }))
    }
}

fn check_support(definition: &Definition, columns: &Columns<'_>, has_return: bool) -> Result<()> {
    if let Some(hint) = (definition.hints.iter()).find(|it| ["NOHL", "NOOFFSETS"].contains(it)) {
        return Err(invalid!(
            "Cannot use HIGHLIGHT or SUMMARIZE because the index has {hint}"
        ));
    }
    if columns.is_json() && (!has_return || columns.dialect >= 3) {
        return Err(invalid!(
            "HIGHLIGHT and SUMMARIZE can't change JSON text: use RETURN with text fields, in dialect 1 or 2"
        ));
    }
    Ok(())
}

fn parse_fields(args: &mut Args<'_>, definition: &Definition) -> Result<Vec<usize>> {
    let names = match args.eat("FIELDS") {
        true => args.list("FIELDS")?,
        false => &[],
    };
    let place = |name: &&[u8]| {
        let found = definition.place_or_identifier(property(name));
        found.ok_or_else(|| invalid!("Property `{}` is not in schema", shown(name)))
    };
    names.iter().map(place).collect()
}
