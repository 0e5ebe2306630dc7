//! Parses `HIGHLIGHT` and `SUMMARIZE`, and finds the returned fields that they apply to.

use super::{Columns, Origin};
use crate::args::{Args, property};
use crate::content::Form;
use crate::definition::Definition;
use crate::error::{Result, invalid, shown};
use crate::pipeline::{Snippets, Style, Summary, Tags};

/// A name in `RETURN`, and its column.
pub(super) type Returned<'a> = (&'a [u8], usize);

/// An option, with the places of the fields that it names; without any, it applies to all.
struct Chosen<T> {
    fields: Vec<usize>,
    option: T,
}

impl<T> Chosen<T> {
    fn applies_to(chosen: &Option<Self>, field: usize) -> bool {
        (chosen.as_ref()).is_some_and(|it| it.fields.is_empty() || it.fields.contains(&field))
    }
}

#[derive(Default)]
pub(super) struct SnippetRequest {
    highlight: Option<Chosen<Tags>>,
    summarize: Option<Chosen<Summary>>,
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
        self.highlight = Some(Chosen { fields, option });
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
        self.summarize = Some(Chosen { fields, option });
        Ok(())
    }

    /// Returns the step, if either option was given. Without `returned`, the reply has all fields.
    pub(crate) fn into_step(
        self,
        definition: &Definition,
        columns: &mut Columns<'_>,
        returned: Option<&[Returned<'_>]>,
    ) -> Result<Option<Snippets>> {
        if self.highlight.is_none() && self.summarize.is_none() {
            return Ok(None);
        }
        check_support(definition, columns, returned.is_some())?;
        let style_of = |field: usize| {
            let style = Style {
                highlights: Chosen::applies_to(&self.highlight, field),
                summarizes: Chosen::applies_to(&self.summarize, field),
            };
            (definition.fields[field].is_text() && (style.highlights || style.summarizes))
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
            tags: self.highlight.map(|it| it.option).unwrap_or_default(),
            summary: self.summarize.map(|it| it.option).unwrap_or_default(),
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
    let mut places = names.iter().map(place).collect::<Result<Vec<_>>>()?;
    places.sort_unstable();
    places.dedup();
    Ok(places)
}
