//! Edits: a run of elements to set, with deletions and moves of the cursor among them.

use coterie_types::Malformed;
use coterie_types::codec::Writer;

use crate::element::{Element, GAP, Gap, Run};
use crate::{INDEX_MAX, Span};

/// The first and the last index follow.
const DELETE: u8 = GAP + 1;
/// The cursor follows.
const SEEK: u8 = GAP + 2;

pub enum Step<'a> {
    Set(u64, Element<'a>),
    Delete(Span),
    Seek(u64),
}

/// Visits the steps of an edit.
#[inline]
pub fn for_each_step<'a>(edit: &'a [u8], mut visit: impl FnMut(Step<'a>)) -> Result<(), Malformed> {
    let mut run = Run::new(edit);
    while let Some((&first, rest)) = run.rest.0.split_first() {
        visit(match first {
            DELETE => {
                run.rest.0 = rest;
                let span = run.rest.number()?..=run.rest.number()?;
                if span.is_empty() || *span.end() > INDEX_MAX {
                    return Err(Malformed);
                }
                Step::Delete(span)
            }
            SEEK => {
                run.rest.0 = rest;
                Step::Seek(run.rest.number()?)
            }
            _ => run
                .read()
                .map(|(index, element)| Step::Set(index, element))?,
        });
    }
    Ok(())
}

/// Appends the steps of one edit.
pub struct Edit<'o> {
    out: &'o mut Vec<u8>,
    expected: u64,
}

impl<'o> Edit<'o> {
    pub fn new(out: &'o mut Vec<u8>) -> Self {
        Edit { out, expected: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.out.len()
    }

    pub fn set(&mut self, index: u64, text: &[u8]) {
        self.move_to(index);
        Element::encode(text, self.out);
    }

    pub fn copy(&mut self, index: u64, element: Element<'_>) {
        self.move_to(index);
        self.out.extend_from_slice(element.encoded());
    }

    pub fn delete(&mut self, span: &Span) {
        self.out.push(DELETE);
        self.out.put_number(*span.start());
        self.out.put_number(*span.end());
    }

    pub fn seek(&mut self, cursor: u64) {
        self.out.push(SEEK);
        self.out.put_number(cursor);
    }

    fn move_to(&mut self, index: u64) {
        self.out
            .extend_from_slice(Gap::between(self.expected, index).encoded());
        self.expected = index.wrapping_add(1);
    }
}
