//! Parses `FT.SEARCH`.

use std::sync::Arc;

use super::options::Options;
use super::snippets::{Returned, SnippetRequest};
use super::{Branch, Columns, Origin, Query, Rank, Settings, Window};
use crate::args::{self, Args};
use crate::content::Form;
use crate::definition::{Definition, Flag};
use crate::error::{Error, Result, invalid, shown};
use crate::expression::Expression;
use crate::geo::Circle;
use crate::index::Region;
use crate::matching::Scorer;
use crate::pipeline::{SearchShape, Shape, Step};
use crate::syntax::{Node, Params, numeric_range};

#[derive(Default)]
struct Request<'a> {
    no_content: bool,
    with_scores: bool,
    explains_scores: bool,
    with_payloads: bool,
    with_sort_keys: bool,
    payload: Option<&'a [u8]>,
    returned: Option<&'a [&'a [u8]]>,
    sort: Option<(&'a [u8], bool)>,
    window: Option<Window>,
    conditions: Vec<Node>,
    snippets: SnippetRequest,
}

pub(super) fn parse<'a>(
    mut args: Args<'a>,
    definition: &'a Arc<Definition>,
    settings: &Settings,
) -> Result<Query> {
    let text = args.value("FT.SEARCH")?;
    let mut options = Options::new(definition, settings);
    let mut request = Request::default();
    while let Some(option) = args.keyword() {
        request.parse(&option, &mut args, &mut options)?;
    }
    if request.explains_scores && !request.with_scores {
        return Err(invalid!("EXPLAINSCORE needs WITHSCORES"));
    }
    options.allow_knn(text);
    let mut selection = options.selection(text)?;
    selection.restrict(std::mem::take(&mut request.conditions));

    let mut columns = options.columns()?;
    columns.add_distances(&selection, request.returned.is_none())?;
    let sort = request.sort_column(definition, &mut columns)?;
    let returned = request.returned_columns(&mut columns)?;
    let shape = request.shape(definition, &mut columns, sort)?;
    let mut steps = Vec::from_iter(
        sort.zip(request.sort)
            .map(|(column, (_, descending))| Step::Sort(vec![(column, descending)])),
    );
    if options.scorer == Scorer::Zero {
        steps.extend(request.compare_payloads(definition, &mut columns, shape.score)?);
    }
    steps.push(Step::Limit(request.window.unwrap_or(Window::DEFAULT)));
    if shape.content {
        let snippets =
            (request.snippets).into_step(definition, &mut columns, returned.as_deref())?;
        steps.extend(snippets.map(|it| Step::Snippets(it.into())));
    }

    let is_unranked = matches!(selection.root, Node::All)
        && options.scorer != Scorer::Document
        && definition.score_field.is_none();
    let rank = if sort.is_some() || is_unranked {
        Rank::Written
    } else {
        Rank::Score
    };
    let branch = Branch::new(selection, options.scorer, rank);
    Ok(Query {
        timeout: options.timeout,
        ..Query::new(definition, branch, columns, steps, Shape::Search(shape))
    })
}

impl<'a> Request<'a> {
    fn parse(
        &mut self,
        option: &str,
        args: &mut Args<'a>,
        options: &mut Options<'a>,
    ) -> Result<()> {
        let definition = options.context.definition;
        match option {
            "NOCONTENT" => self.no_content = true,
            "WITHSCORES" => self.with_scores = true,
            "EXPLAINSCORE" => self.explains_scores = true,
            "WITHPAYLOADS" => self.with_payloads = true,
            "WITHSORTKEYS" => self.with_sort_keys = true,
            "PAYLOAD" => self.payload = Some(args.value(option)?),
            "RETURN" => self.returned = Some(args.list(option)?),
            "SORTBY" => self.sort = Some((args::property(args.value(option)?), args.descending())),
            "HIGHLIGHT" => self.snippets.parse_highlight(args, definition)?,
            "SUMMARIZE" => self.snippets.parse_summarize(args, definition)?,
            "LIMIT" => self.window = Some(options.window(args)?),
            "INKEYS" => self.conditions.push(Node::Keys(
                args.list(option)?.iter().map(|key| key.to_vec()).collect(),
            )),
            "INFIELDS" => {
                let named: hashbrown::HashSet<_> = args
                    .list(option)?
                    .iter()
                    .map(|name| definition.place(name))
                    .collect();
                if !named.is_empty() {
                    options.context.fields = options
                        .context
                        .fields
                        .narrowed(definition, |field| named.contains(&Some(field)));
                }
            }
            "FILTER" => {
                let name = args.value(option)?;
                let region =
                    numeric_range(args.value(option)?, args.value(option)?, &Params::default())?;
                self.conditions
                    .push(condition(definition, name, "NUMERIC", region));
            }
            "GEOFILTER" => {
                let name = args.value(option)?;
                let circle = Circle::new(
                    args.number(option)?,
                    args.number(option)?,
                    args.number(option)?,
                    args.value(option)?,
                )?;
                self.conditions
                    .push(condition(definition, name, "GEO", Region::Circle(circle)));
            }
            _ => options.parse(option, args)?,
        }
        Ok(())
    }

    /// Returns the steps of the scorer `HAMMING`.
    fn compare_payloads(
        &self,
        definition: &Definition,
        columns: &mut Columns<'_>,
        score: Option<usize>,
    ) -> Result<Vec<Step>> {
        let (Some(payload), Some(field)) = (self.payload, &definition.payload_field) else {
            return Ok(Vec::new());
        };
        if self.explains_scores {
            return Err(Error::Unsupported("EXPLAINSCORE with HAMMING"));
        }
        let own = columns.add(Origin::Loaded(field.clone(), Form::Text))?;
        let score = score.map_or_else(|| columns.add(Origin::Computed), Ok)?;
        let mut steps = vec![Step::Apply(
            Expression::Hamming(own, payload.to_vec()),
            score,
        )];
        steps.extend(self.sort.is_none().then(|| Step::Sort(vec![(score, true)])));
        Ok(steps)
    }

    fn has_content(&self) -> bool {
        !self.no_content && self.returned.is_none_or(|names| !names.is_empty())
    }

    fn sort_column(
        &self,
        definition: &Definition,
        columns: &mut Columns<'_>,
    ) -> Result<Option<usize>> {
        let Some((name, _)) = self.sort else {
            return Ok(None);
        };
        if let Some(distance) = columns.named(name) {
            return Ok(Some(distance));
        }
        let place = definition
            .place(name)
            .ok_or_else(|| invalid!("Property `{}` not loaded nor in schema", shown(name)))?;
        let column = columns.add(columns.origin(place))?;
        // Without RETURN, the sort key is returned beside the content, unless that has it under the same name.
        if self.has_content()
            && self.returned.is_none()
            && definition.fields[place].selector.name != name
        {
            let returned = columns.add_returned(name)?;
            columns.show(name, returned);
        }
        Ok(Some(column))
    }

    /// Adds the content to the reply. Returns the names and columns of `RETURN`, unless that is all of it.
    fn returned_columns(&self, columns: &mut Columns<'_>) -> Result<Option<Vec<Returned<'a>>>> {
        let mut names = match (self.has_content(), self.returned) {
            (false, _) => return Ok(Some(Vec::new())),
            (true, None) => return columns.load_all().map(|()| None),
            (true, Some(names)) => Args::new(names),
        };
        let mut returned = Vec::new();
        while let Some(name) = names.next() {
            let column = columns
                .named(name)
                .map_or_else(|| columns.add_returned(name), Ok)?;
            columns.show(names.alias()?.unwrap_or(name), column);
            returned.push((name, column));
        }
        Ok(Some(returned))
    }

    fn shape(
        &self,
        definition: &Definition,
        columns: &mut Columns<'_>,
        sort: Option<usize>,
    ) -> Result<SearchShape> {
        let loads_all = self.has_content() && self.returned.is_none();
        let payload = definition
            .payload_field
            .clone()
            .map_or(Origin::Computed, |field| Origin::Loaded(field, Form::Text));
        let sorted = self.sort.and_then(|(name, _)| definition.place(name));
        Ok(SearchShape {
            content: self.has_content(),
            score: self
                .with_scores
                .then(|| columns.add(Origin::Score))
                .transpose()?,
            explanation: self
                .explains_scores
                .then(|| columns.add(Origin::Explanation))
                .transpose()?,
            payload: self
                .with_payloads
                .then(|| columns.add(payload))
                .transpose()?,
            sort_key: self
                .with_sort_keys
                .then(|| sort.map_or_else(|| columns.add(Origin::Computed), Ok))
                .transpose()?,
            sort_key_is_text: loads_all
                && !columns.is_json()
                && sorted.is_some_and(|place| !definition.fields[place].has(Flag::Sortable)),
        })
    }
}

/// Returns the condition of a `FILTER` or `GEOFILTER`, which matches nothing unless the field has its type.
fn condition(definition: &Definition, name: &[u8], kind: &str, region: Region) -> Node {
    let place = definition
        .place(name)
        .filter(|&place| definition.fields[place].kind.name() == kind);
    place.map_or(Node::Nothing, |field| Node::Region { field, region })
}
