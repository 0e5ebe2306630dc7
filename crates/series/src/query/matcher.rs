//! One condition on a label: `a=1`, `a=(1,2)`, `a=`, or any of them with `!=`.

use crate::labels::Labels;

pub struct Matcher {
    label: Vec<u8>,
    /// Ascending and distinct. `None` stands for any value.
    values: Option<Vec<Vec<u8>>>,
    /// Whether a series must have the label with such a value, or must not.
    is_wanted: bool,
}

impl Matcher {
    pub fn parse(text: &[u8]) -> Option<Matcher> {
        let at = text.iter().position(|it| *it == b'=')?;
        let (label, is_equality) = match &text[..at] {
            [label @ .., b'!'] => (label, false),
            label => (label, true),
        };
        let rest = &text[at..];
        let values = match &rest[rest.iter().take_while(|it| **it == b'=').count()..] {
            [] => None,
            b"()" => Some(Vec::new()),
            [b'(', rest @ ..] => Some(list(rest.strip_suffix(b")")?)?),
            value => Some(vec![value.to_vec()]),
        };
        (!label.is_empty()).then(|| Matcher {
            label: label.into(),
            is_wanted: is_equality == values.is_some(),
            values,
        })
    }

    pub fn required(&self) -> Option<(&[u8], &[Vec<u8>])> {
        self.values
            .as_deref()
            .filter(|_| self.is_wanted)
            .map(|it| (&self.label[..], it))
    }

    pub fn matches(&self, labels: &Labels) -> bool {
        let is_listed = |value| {
            self.values
                .as_ref()
                .is_none_or(|all| all.binary_search_by(|it| it[..].cmp(value)).is_ok())
        };
        labels
            .iter()
            .any(|(name, value)| name == self.label && is_listed(value))
            == self.is_wanted
    }
}

fn list(text: &[u8]) -> Option<Vec<Vec<u8>>> {
    let values = text
        .split(|it| *it == b',')
        .map(|it| (!it.is_empty()).then(|| it.to_vec()));
    let mut values: Vec<_> = values.collect::<Option<_>>()?;
    values.sort_unstable();
    values.dedup();
    Some(values)
}
