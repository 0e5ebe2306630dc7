//! Streams: listpacks of entries, each with the id of its first entry, then the state of the stream and its groups.
//!
//! A listpack begins with a master entry: the number of entries, the number of deleted ones, the fields of the first
//! entry, and 0. Each entry consists of flags, the difference between its id and the first one, its fields unless they
//! are the master's, its values, and its number of elements.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use coterie_store::effect::Kind;
use coterie_store::{
    Attribute, ConsumerState, Entry, Fields, Group, GroupState, Idempotence, PendingState,
    Producers, StreamId, StreamMark, StreamView, encode_fields,
};

use crate::listpack::{AMBIGUOUS_LENGTHS, Backlen, Builder, Item, Listpack};
use crate::reader::{DecodeError, Read, Reader};
use crate::write::{put_number, put_string};
use crate::{Elements, Pairs, StreamFormat, Value, kinds, sign};

/// Flags of an entry.
const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;
/// Limits for a listpack of entries, Redis' defaults.
const NODE_ENTRIES_MAX: usize = 100;
const NODE_BYTES_MAX: usize = 4096;
pub(crate) const NOBODY: &[u8] = PendingState::NOBODY;
/// Written for a group if the number of entries that it has read is unknown.
const UNKNOWN: u64 = u64::MAX;

fn expect(is_right: bool) -> Read<()> {
    if is_right {
        Ok(())
    } else {
        Err(DecodeError::Malformed)
    }
}

/// Limits a counter to a signed integer, so that commands can calculate with it. Those of Redis can grow beyond that.
fn signed(number: u64) -> u64 {
    number.min(i64::MAX as u64)
}

fn id(reader: &mut Reader<'_>) -> Read<StreamId> {
    Ok(StreamId::new(reader.number()?, reader.number()?))
}

/// Reads a time in milliseconds. Times before 1970 become 0.
fn time(reader: &mut Reader<'_>) -> Read<u64> {
    Ok(i64::from_le_bytes(reader.array()?).max(0) as u64)
}

/// Decodes a stream in version 1 to 5 of its format.
pub fn decode(reader: &mut Reader<'_>, version: u8) -> Read<Value> {
    let mut elements = Elements::new();
    let mut last = StreamId::MIN;
    for _ in 0..reader.count()? {
        let first = reader.string()?;
        expect(first.len() == 16)?;
        let first = StreamId::from_bytes(&first);
        let node = reader.string()?;
        // `XTRIM` can leave a listpack whose entries are all deleted.
        let mut pack = Entries::new(&node, first)?;
        while let Some((id, fields)) = pack.next(reader)? {
            expect(id > last)?;
            last = id;
            elements.push((id.to_bytes().to_vec(), fields, None));
        }
    }
    let length = reader.number()?;
    expect(length == 0 || !elements.is_empty())?;
    // The last part of a long stream has the length of the whole.
    let length = signed(length).max(elements.len() as u64);
    let mut mark = StreamMark {
        last_id: id(reader)?,
        ..StreamMark::default()
    };
    if version >= 2 {
        id(reader)?; // Of the first entry.
        mark.max_deleted_id = id(reader)?;
        mark.entries_added = signed(reader.number()?);
    } else {
        mark.entries_added = length;
    }
    expect(mark.last_id >= last)?;
    let name = Attribute::Mark.encode();
    let mut attributes = vec![(name, mark.encode())];
    let first = elements.first().map(|(id, ..)| StreamId::from_bytes(id));
    let read = |delivered| read_so_far(&mark, length, first, delivered);
    let mut names = BTreeSet::new();
    for _ in 0..reader.count()? {
        let name = reader.string()?;
        expect(names.insert(name.clone()))?;
        let last_delivered = id(reader)?;
        let entries_read = match version >= 2 {
            true => Some(reader.number()?).filter(|read| *read != UNKNOWN),
            false => read(last_delivered),
        };
        let state = GroupState {
            last_delivered,
            entries_read: entries_read.map(signed),
        };
        group(reader, version, &name, state, &mut attributes)?;
    }
    if version >= 4 {
        producers(reader, &mut attributes)?;
    }
    Ok(Value::Elements {
        kind: Kind::Stream,
        elements,
        attributes,
    })
}

/// Reads the settings, records and counters of idempotent adds.
fn producers(reader: &mut Reader<'_>, attributes: &mut Pairs) -> Read<()> {
    let (seconds, receipts_max) = (signed(reader.number()?), signed(reader.number()?));
    let mut records = BTreeMap::new();
    for _ in 0..reader.count()? {
        let producer = reader.string()?;
        for _ in 0..reader.count()? {
            let message = reader.string()?;
            reader.charge_element(producer.len() + message.len() + 32)?;
            let name = Producers::name(&producer, &message);
            records.insert(name, id(reader)?.to_bytes().to_vec());
        }
    }
    let state = Idempotence {
        seconds,
        receipts_max,
        added: signed(reader.number()?),
        duplicates: signed(reader.number()?),
    };
    if state != Idempotence::default() || !records.is_empty() {
        attributes.push((Idempotence::NAME.to_vec(), state.encode()));
        attributes.extend(records);
    }
    Ok(())
}

/// Returns how many of all entries ever added a group has read whose last one is `delivered`; `None` if that can't be
/// determined. Version 1 does not contain the number, and Redis computes it like this.
fn read_so_far(
    mark: &StreamMark,
    length: u64,
    first: Option<StreamId>,
    delivered: StreamId,
) -> Option<u64> {
    let added = mark.entries_added;
    if added == 0 {
        return Some(0);
    }
    let first = first?;
    if delivered == mark.last_id {
        return Some(added);
    }
    match delivered.cmp(&first) {
        std::cmp::Ordering::Less => Some(added - length),
        std::cmp::Ordering::Equal => Some(added - length + 1),
        std::cmp::Ordering::Greater => None,
    }
}

/// Reads a group after its name and state: pending entries, consumers with the ids of theirs, and from version 5 on the
/// entries that consumers gave back.
fn group(
    reader: &mut Reader<'_>,
    version: u8,
    name: &[u8],
    state: GroupState,
    attributes: &mut Pairs,
) -> Read<()> {
    let mut add = |reader: &mut Reader<'_>, attribute: Attribute<'_>, value: Vec<u8>| {
        reader.charge_element(name.len() + 32 + value.len())?;
        attributes.push((attribute.encode(), value));
        Ok(())
    };
    add(reader, Attribute::Group(name), state.encode())?;
    let mut pending = BTreeMap::new();
    for _ in 0..reader.count()? {
        let id = StreamId::from_bytes(&reader.array::<16>()?);
        let delivered_ms = time(reader)?;
        let deliveries = signed(reader.number()?);
        expect(pending.insert(id, (delivered_ms, deliveries)).is_none())?;
    }
    let mut names = BTreeSet::new();
    for _ in 0..reader.count()? {
        let consumer = reader.string()?;
        expect(names.insert(consumer.clone()))?;
        let seen_ms = time(reader)?;
        // Redis 7.0 keeps only one time per consumer.
        let active_ms = if version >= 3 { time(reader)? } else { seen_ms };
        let state = ConsumerState { seen_ms, active_ms };
        reader.charge(consumer.len())?;
        add(reader, Attribute::Consumer(name, &consumer), state.encode())?;
        for _ in 0..reader.count()? {
            let id = StreamId::from_bytes(&reader.array::<16>()?);
            let (delivered_ms, deliveries) = pending.remove(&id).ok_or(DecodeError::Malformed)?;
            reader.charge(consumer.len())?;
            let state = PendingState {
                consumer: &consumer,
                delivered_ms,
                deliveries,
            };
            add(reader, Attribute::Pending(name, id), state.encode())?;
        }
    }
    if version >= 5 {
        let given_back = reader.count()?;
        if given_back > 0 && !names.contains(NOBODY) {
            let state = ConsumerState::default();
            add(reader, Attribute::Consumer(name, NOBODY), state.encode())?;
        }
        for rank in 0..given_back {
            let id = StreamId::from_bytes(&reader.array::<16>()?);
            let (_, deliveries) = pending.remove(&id).ok_or(DecodeError::Malformed)?;
            let state = PendingState::released(rank as u64, deliveries);
            add(reader, Attribute::Pending(name, id), state.encode())?;
        }
    }
    // Every pending entry has to have an owner.
    expect(pending.is_empty())
}

/// Reader for the entries of a listpack.
struct Entries<'a> {
    pack: Listpack<'a>,
    first: StreamId,
    left: i64,
    deleted: i64,
    fields: Vec<Item<'a>>,
}

impl<'a> Entries<'a> {
    fn new(bytes: &'a [u8], first: StreamId) -> Read<Self> {
        let mut pack = Listpack::new(bytes)?;
        let (count, deleted) = (pack.number()?, pack.number()?);
        expect(count >= 0 && deleted >= 0)?;
        let mut fields = Vec::new();
        for _ in 0..pack.number()? {
            fields.push(pack.item()?);
        }
        expect(pack.number()? == 0)?;
        Ok(Entries {
            pack,
            first,
            left: count.checked_add(deleted).ok_or(DecodeError::Malformed)?,
            deleted,
            fields,
        })
    }

    /// Returns the next entry that is not deleted, with its encoded fields.
    fn next(&mut self, reader: &mut Reader<'_>) -> Read<Option<(StreamId, Vec<u8>)>> {
        while self.left > 0 {
            self.left -= 1;
            let flags = self.pack.number()?;
            expect(flags & !(DELETED | SAME_FIELDS) == 0)?;
            let ms = self.first.ms.wrapping_add_signed(self.pack.number()?);
            let sequence = self.first.sequence.wrapping_add_signed(self.pack.number()?);
            let fields = self.fields(flags & SAME_FIELDS != 0)?;
            if flags & DELETED != 0 {
                self.deleted -= 1;
                continue;
            }
            let texts = fields.iter().map(|item| item.text());
            let bytes: usize = texts.clone().map(|text| text.len() + 4).sum();
            reader.charge_element(bytes)?;
            let mut encoded = Vec::with_capacity(bytes);
            texts.for_each(|text| encode_fields(std::iter::once(&*text), &mut encoded));
            return Ok(Some((StreamId::new(ms, sequence), encoded)));
        }
        expect(self.pack.next()?.is_none() && self.deleted == 0)?;
        Ok(None)
    }

    /// Reads the fields and values of an entry and checks the number of elements after them. There has to be at least
    /// one field.
    fn fields(&mut self, are_same: bool) -> Read<Vec<Item<'a>>> {
        let mut fields = Vec::new();
        let elements = if are_same {
            for index in 0..self.fields.len() {
                fields.extend([self.fields[index], self.pack.item()?]);
            }
            self.fields.len() as i64 + 3
        } else {
            let count = self.pack.number()?;
            for _ in 0..count {
                fields.extend([self.pack.item()?, self.pack.item()?]);
            }
            count.saturating_mul(2).saturating_add(4)
        };
        expect(!fields.is_empty() && self.pack.number()? == elements)?;
        Ok(fields)
    }
}

/// Whether a value is a stream whose encoding depends on the [`Backlen`], so that none suits all servers.
pub fn is_ambiguous(entry: &Entry) -> bool {
    entry.stream().is_some_and(|stream| {
        let mut texts = stream.entries(0..stream.len()).flat_map(|(_, texts)| texts);
        texts.any(|text| AMBIGUOUS_LENGTHS.contains(&text.len()))
    })
}

/// Encodes a payload for `RESTORE` with only the consumer groups of a stream, to which `XADD` can add any id.
pub fn encode_groups(stream: StreamView<'_>) -> Vec<u8> {
    // No listpacks, and a length of 0.
    let mut out = vec![kinds::STREAM_LISTPACKS_2, 0, 0];
    // The last id, the first one, and the highest deleted one.
    (0..3).for_each(|_| put_id(StreamId::MIN, &mut out));
    put_number(stream.mark().entries_added, &mut out);
    put_attributes(stream, StreamFormat::Groups, &mut out);
    sign(out)
}

/// Appends a stream with its RDB type.
pub fn encode(stream: StreamView<'_>, format: StreamFormat, backlen: Backlen, out: &mut Vec<u8>) {
    out.push(format.kind());
    let (mut node, mut nodes, mut count) = (Node::default(), Vec::new(), 0);
    for (index, (id, fields)) in stream.entries(0..stream.len()).enumerate() {
        if node.push(id, fields) || index + 1 == stream.len() {
            node.put(backlen, &mut nodes);
            node.clear();
            count += 1;
        }
    }
    put_number(count, out);
    out.append(&mut nodes);
    let first = stream.entry(0).map_or(StreamId::MIN, |(id, _)| id);
    put_state(stream.len(), first, &stream.mark(), out);
    put_attributes(stream, format, out);
}

/// Appends the part of a stream between its listpacks and its groups.
pub(crate) fn put_state(length: usize, first: StreamId, mark: &StreamMark, out: &mut Vec<u8>) {
    put_number(length as u64, out);
    put_id(mark.last_id, out);
    put_id(first, out);
    put_id(mark.max_deleted_id, out);
    put_number(mark.entries_added, out);
}

/// Appends the end of a stream: its groups, and its idempotent adds if the format has room for them.
pub(crate) fn put_attributes(stream: StreamView<'_>, format: StreamFormat, out: &mut Vec<u8>) {
    put_number(stream.groups().count() as u64, out);
    for (name, group) in stream.groups() {
        put_string(name, out);
        let state = group.state();
        put_id(state.last_delivered, out);
        put_number(state.entries_read.unwrap_or(UNKNOWN), out);
        encode_group(group, format, out);
    }
    if format >= StreamFormat::Receipts {
        put_producers(stream, out);
    }
}

fn put_producers(stream: StreamView<'_>, out: &mut Vec<u8>) {
    let state = stream.idempotence().unwrap_or_default();
    put_number(state.seconds, out);
    put_number(state.receipts_max, out);
    put_number(stream.producers().each().count() as u64, out);
    for (producer, receipts) in stream.producers().named() {
        put_string(producer, out);
        put_number(receipts.len() as u64, out);
        for (id, name) in receipts {
            put_string(Producers::message(name, producer), out);
            put_id(*id, out);
        }
    }
    put_number(state.added, out);
    put_number(state.duplicates, out);
}

fn put_id(id: StreamId, out: &mut Vec<u8>) {
    put_number(id.ms, out);
    put_number(id.sequence, out);
}

fn encode_group(group: &Group, format: StreamFormat, out: &mut Vec<u8>) {
    let (has_releases, mut released) = (format == StreamFormat::Releases, Vec::new());
    put_number(group.pending().len() as u64, out);
    // In a cluster, entries may be pending for a consumer that this replica has not heard of otherwise.
    let mut consumers: BTreeMap<&[u8], (ConsumerState, Vec<StreamId>)> = BTreeMap::new();
    for (name, consumer) in group.consumers() {
        if !(has_releases && name == NOBODY && consumer.state().seen_ms == 0) {
            consumers.insert(name, (consumer.state(), Vec::new()));
        }
    }
    for (id, pending) in group.pending() {
        out.extend_from_slice(&id.to_bytes());
        out.extend_from_slice(&pending.state().delivery_time().to_le_bytes());
        put_number(pending.deliveries, out);
        match has_releases && pending.state().is_released() {
            true => released.push(*id),
            false => consumers.entry(pending.consumer()).or_default().1.push(*id),
        }
    }
    put_number(consumers.len() as u64, out);
    for (name, (state, ids)) in consumers {
        put_string(name, out);
        out.extend_from_slice(&state.seen_ms.to_le_bytes());
        if format > StreamFormat::Groups {
            // Redis has -1 for never.
            let active_ms = match state.active_ms {
                0 if format != StreamFormat::Checksummed => u64::MAX,
                at => at,
            };
            out.extend_from_slice(&active_ms.to_le_bytes());
        }
        put_ids(&ids, out);
    }
    if has_releases {
        released.sort_by_key(|id| group.pending()[id].delivered_ms);
        put_ids(&released, out);
    }
}

fn put_ids(ids: &[StreamId], out: &mut Vec<u8>) {
    put_number(ids.len() as u64, out);
    for id in ids {
        out.extend_from_slice(&id.to_bytes());
    }
}

/// The entries of the next listpack.
#[derive(Default)]
pub(crate) struct Node {
    entries: Vec<(StreamId, Range<usize>)>,
    /// Their texts, each with a length of four bytes.
    fields: Vec<u8>,
}

impl Node {
    /// Adds an entry. Returns whether the listpack is full.
    pub fn push(&mut self, id: StreamId, fields: Fields<'_>) -> bool {
        let start = self.fields.len();
        encode_fields(fields, &mut self.fields);
        self.entries.push((id, start..self.fields.len()));
        self.entries.len() >= NODE_ENTRIES_MAX || self.fields.len() >= NODE_BYTES_MAX
    }

    /// Appends the id of the first entry, and the listpack.
    pub fn put(&self, backlen: Backlen, out: &mut Vec<u8>) {
        let fields = |range: &Range<usize>| Fields::encoded(&self.fields[range.clone()]);
        let entries = Vec::from_iter(self.entries.iter().map(|(id, range)| (*id, fields(range))));
        let first = entries[0].0;
        put_string(&first.to_bytes(), out);
        put_string(&encode_node(first, &entries, backlen), out);
    }

    /// Removes the entries. Returns their number.
    pub fn clear(&mut self) -> usize {
        self.fields.clear();
        self.entries.drain(..).count()
    }
}

fn encode_node(first: StreamId, entries: &[(StreamId, Fields<'_>)], backlen: Backlen) -> Vec<u8> {
    let mut pack = Builder::with(backlen);
    pack.push_number(entries.len() as i64);
    pack.push_number(0);
    let texts = entries
        .iter()
        .take(1)
        .flat_map(|(_, fields)| fields.clone());
    let master: Vec<&[u8]> = texts.step_by(2).collect();
    pack.push_number(master.len() as i64);
    master.iter().for_each(|field| pack.push(field));
    pack.push_number(0);
    for (id, fields) in entries {
        let names = fields.clone().step_by(2);
        let are_same = names.eq(master.iter().copied());
        pack.push_number(if are_same { SAME_FIELDS } else { 0 });
        pack.push_number(id.ms.wrapping_sub(first.ms) as i64);
        pack.push_number(id.sequence.wrapping_sub(first.sequence) as i64);
        if are_same {
            (fields.clone().skip(1).step_by(2)).for_each(|value| pack.push(value));
            pack.push_number(master.len() as i64 + 3);
        } else {
            let count = fields.clone().count() / 2;
            pack.push_number(count as i64);
            fields.clone().for_each(|text| pack.push(text));
            pack.push_number(2 * count as i64 + 4);
        }
    }
    pack.finish()
}
