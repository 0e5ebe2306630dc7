//! Writes a query's tree as `FT.EXPLAIN` shows it.

use super::{Fields, Node, Proximity, Selection};
use crate::definition::Definition;
use crate::index::{Reach, Region, Space};
use crate::phonetic::code_of;

struct Explanation<'a> {
    selection: &'a Selection,
    definition: &'a Definition,
    depth: usize,
    text: String,
}

impl Selection {
    pub fn explain(&self, definition: &Definition) -> String {
        let mut explanation = Explanation {
            selection: self,
            definition,
            depth: 0,
            text: String::new(),
        };
        match self.nearest {
            Some(place) => explanation.block(&explanation.vector(place), [&self.root]),
            None => explanation.node(&self.root),
        }
        explanation.text
    }
}

impl Explanation<'_> {
    fn line(&mut self, line: &str) {
        self.text.extend([&"  ".repeat(self.depth), line, "\n"]);
    }

    fn block<'n>(&mut self, title: &str, children: impl IntoIterator<Item = &'n Node>) {
        self.line(&format!("{title} {{"));
        self.depth += 1;
        children.into_iter().for_each(|child| self.node(child));
        self.depth -= 1;
        self.line("}");
    }

    fn name(&self, field: usize) -> String {
        format!(
            "@{}",
            String::from_utf8_lossy(&self.definition.fields[field].name)
        )
    }

    fn within(&self, fields: &Fields) -> String {
        if matches!(fields, Fields::All) {
            return String::new();
        }
        let names: Vec<_> = (0..self.definition.fields.len())
            .filter(|&field| fields.contains(field))
            .map(|field| self.name(field))
            .collect();
        format!("{}:", names.join("|"))
    }

    fn vector(&self, place: usize) -> String {
        let vector = &self.selection.vectors[place];
        match vector.reach {
            Reach::Nearest(count) => format!(
                "VECTOR {{K={count} nearest in {}}}",
                self.name(vector.field)
            ),
            Reach::Within(radius) => {
                format!("VECTOR {{within {radius} in {}}}", self.name(vector.field))
            }
        }
    }

    fn word(&mut self, word: &[u8], fields: &Fields, stem: Option<&[u8]>, phonetic: bool) {
        let within = self.within(fields);
        let code = phonetic.then(|| code_of(word)).flatten();
        let mut forms = Vec::from_iter(code.map(Vec::from));
        if let Some(stem) = stem {
            forms.push([b"+", stem].concat());
            forms.extend((stem != word).then(|| stem.to_vec()));
        }
        let word = String::from_utf8_lossy(word);
        if forms.is_empty() {
            return self.line(&format!("{within}{word}"));
        }
        self.line(&format!("{within}UNION {{"));
        self.line(&format!("  {within}{word}"));
        for form in forms {
            let form = String::from_utf8_lossy(&form);
            self.line(&format!("  {within}{form}(expanded)"));
        }
        self.line("}");
    }

    fn node(&mut self, node: &Node) {
        let line = match node {
            Node::Word {
                text,
                fields,
                stem,
                phonetic,
            } => return self.word(text, fields, stem.as_deref(), *phonetic),
            Node::And(children, Proximity::PHRASE) => return self.block("EXACT", children),
            Node::And(children, _) => return self.block("INTERSECT", children),
            Node::Or(children) if children.len() == 1 => return self.node(&children[0]),
            Node::Or(children) => return self.block("UNION", children),
            Node::Not(child) => return self.block("NOT", [&**child]),
            Node::Optional(child) => return self.block("OPTIONAL", [&**child]),
            Node::Weighted(weight, child) => {
                return self.block(&format!("WEIGHT {weight}"), [&**child]);
            }
            Node::All
            | Node::Exact {
                space: Space::Everything | Space::Words,
                ..
            } => "<WILDCARD>".into(),
            Node::Nothing => "<empty>".into(),
            Node::Exact {
                space: Space::Missing(field),
                ..
            } => format!("ISMISSING{{{}}}", self.name(*field)),
            Node::Exact {
                space: Space::Tags(field),
                text,
            } => {
                format!(
                    "TAG:{} {{{}}}",
                    self.name(*field),
                    String::from_utf8_lossy(text)
                )
            }
            Node::Pattern {
                space: Space::Tags(field),
                pattern,
                ..
            } => format!("TAG:{} {{{pattern}}}", self.name(*field)),
            Node::Pattern {
                pattern, fields, ..
            } => format!("{}{pattern}", self.within(fields)),
            Node::Region {
                field,
                region: Region::Range(low, high),
            } => {
                format!("NUMERIC {{{low:.6} <= {} <= {high:.6}}}", self.name(*field))
            }
            Node::Region {
                field,
                region: Region::Circle(circle),
            } => {
                let (center, name) = (circle.center, self.name(*field));
                format!(
                    "GEO {name}:{{{:.6},{:.6} --> {:.6} m}}",
                    center.longitude, center.latitude, circle.meters
                )
            }
            Node::Near(place) => self.vector(*place),
            Node::Keys(keys) => format!("IDS {{{} keys}}", keys.len()),
        };
        self.line(&line);
    }
}
