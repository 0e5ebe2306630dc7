//! Suggestions for autocompletion: the data type `trietype0`, which is a key like any other and needs no index.

pub mod commands;
mod edit;
mod lookup;
mod rdb;

use std::sync::Arc;

use coterie_protocol::watch::EventType;
use coterie_types::codec::Reader;
use coterie_types::{
    Change, Command, CowMap, DataType, Event, Malformed, RdbField, RdbPlace, Slices, Tag, Value,
    shared_bytes,
};

use crate::text::folded;
use edit::Edit;
use lookup::Weight;

const TAG: Tag = Tag(10);
/// The head of every encoding, by which a later one can be told.
const HEAD: u8 = 1;

type Text = Arc<[u8]>;

/// The data type `trietype0`.
pub struct SuggestionsType;

#[derive(Clone)]
struct Entry {
    /// Redis keeps only this precision. It is never NaN.
    score: f32,
    /// It is never empty.
    payload: Option<Text>,
}

#[derive(Clone, Default)]
struct Suggestions {
    /// Encodings have this order, which no version of Unicode changes.
    by_text: CowMap<Text, Entry>,
    /// By the folded and then the written text.
    by_folded: CowMap<(Text, Text), Weight>,
    /// The memory of all texts and payloads.
    text_bytes: usize,
}

/// Returns the key in [`Suggestions::by_folded`], whose halves share their memory if they are equal.
fn folded_key(text: Text) -> (Text, Text) {
    match folded(&text) {
        same if *same == *text => (text.clone(), text),
        other => (other.into(), text),
    }
}

fn memory_of((folded, text): &(Text, Text), entry: &Entry) -> usize {
    let own = [text].into_iter().chain((folded != text).then_some(folded));
    (own.chain(&entry.payload).map(|it| shared_bytes(it.len()))).sum()
}

impl Suggestions {
    fn change(&mut self, edit: &Edit<'_>) {
        let (Edit::Set { text, .. } | Edit::Remove { text }) = *edit;
        let key = folded_key(text.into());
        if let Some((_, entry)) = self.by_text.remove(text) {
            self.by_folded.remove(&key);
            self.text_bytes -= memory_of(&key, &entry);
        }
        if let Edit::Set { score, payload, .. } = *edit {
            let payload = (!payload.is_empty()).then(|| payload.into());
            let entry = Entry { score, payload };
            self.text_bytes += memory_of(&key, &entry);
            self.by_text.insert(key.1.clone(), entry);
            self.by_folded.insert(key, Weight::new(text, score));
        }
    }
}

impl Entry {
    fn payload(&self) -> &[u8] {
        self.payload.as_deref().unwrap_or_default()
    }
}

impl DataType for SuggestionsType {
    fn tag(&self) -> Tag {
        TAG
    }

    fn name(&self) -> &'static str {
        "trietype0"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        let slices = bytes.strip_prefix(&[HEAD]).ok_or(Malformed)?;
        Ok(Arc::new(Reader(slices).complete(Suggestions::default())?))
    }

    fn rdb_version(&self) -> u16 {
        rdb::LATEST_VERSION
    }

    fn read_rdb(&self, version: u16, fields: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        Ok(Arc::new(rdb::read(version, fields)?))
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        let (kind, value) = match change {
            Change::Put(_) => (EventType::Create, Some(self.name().into())),
            Change::Edit(_) => (EventType::Patch, None),
        };
        Ok(vec![Event {
            name: kind.name(),
            value,
            ..Event::default()
        }])
    }

    fn may_change_indexes(&self, _: &[u8]) -> bool {
        false
    }
}

impl Value for Suggestions {
    fn data_type(&self) -> &'static dyn DataType {
        &SuggestionsType
    }

    fn allocated_bytes(&self) -> usize {
        let maps = self.by_text.allocated_bytes() + self.by_folded.allocated_bytes();
        shared_bytes(size_of::<Self>()) + maps + self.text_bytes
    }

    fn encoded_bytes_max(&self) -> usize {
        // An entry takes less room in a slice than in its maps.
        self.allocated_bytes()
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        out.push(HEAD);
    }

    fn slices(&self) -> Slices {
        Box::new(edit::slices(self.by_text.clone()))
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edits: &[u8]) -> Result<(), Malformed> {
        Edit::decode_all(edits)?
            .iter()
            .for_each(|it| self.change(it));
        Ok(())
    }

    fn to_rdb(&self, _: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        rdb::write(self)
    }

    fn rdb_version(&self, _: RdbPlace<'_>) -> u16 {
        rdb::WRITTEN_VERSION
    }

    fn commands_for(&self, edits: &[u8]) -> Option<Vec<Command>> {
        let edits = Edit::decode_all(edits).ok()?;
        Some(edits.iter().copied().map(Edit::to_command).collect())
    }
}
