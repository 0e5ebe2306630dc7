//! A copy of watched keys, built from events as `docs/guides/watch.md` describes them. It shares no code with the store.

use std::collections::BTreeMap;

use coterie_protocol::text::parse_f64;
use coterie_protocol::watch::{Event, EventType, Field, Page, SNAPSHOT};
use coterie_protocol::{Slot, frame};

type Bytes = Vec<u8>;

/// Stands for a part of a reply that events don't determine.
const ANY: &[u8] = b"\0any";

/// The keys that a watcher knows. It begins with a snapshot.
#[derive(Default)]
pub struct Mirror {
    cursor: Option<String>,
    keys: BTreeMap<Bytes, Entry>,
    /// The number of `reset` events so far.
    pub resets: usize,
}

struct Entry {
    /// The type of event that adds to it.
    kind: EventType,
    expires_at: Option<u64>,
    string: Bytes,
    /// The last event that has set each element.
    elements: BTreeMap<Bytes, Event>,
    /// The same for a stream's groups, consumers and pending entries, by type, group and element.
    groups: BTreeMap<(EventType, Bytes, Bytes), Event>,
}

/// A read, and the reply that the mirror predicts.
pub struct Check {
    /// The command to send, in either version of RESP.
    pub command: Vec<Bytes>,
    /// The scalars of the reply.
    expected: Vec<Bytes>,
    /// The number of scalars in each row, if rows may come in any order.
    unordered: Option<usize>,
}

impl Mirror {
    /// Returns the first argument of the next `COTERIE.WATCH`.
    pub fn cursor(&self) -> &str {
        self.cursor.as_deref().unwrap_or(SNAPSHOT)
    }

    /// Applies an encoded reply of `COTERIE.WATCH`, and returns its events.
    ///
    /// # Errors
    /// The text of a reply that is no page.
    pub fn apply_reply(&mut self, reply: &[u8]) -> Result<Vec<Event>, String> {
        let page = frame::decode(reply)
            .ok()
            .flatten()
            .and_then(|it| Page::from_frame(&it.0));
        let page = page.ok_or_else(|| reply.escape_ascii().to_string())?;
        self.apply(&page);
        Ok(page.events)
    }

    /// Applies the events of a page, and keeps its cursor.
    pub fn apply(&mut self, page: &Page) {
        page.events.iter().for_each(|it| self.apply_event(it));
        self.cursor = Some(page.cursor.clone());
    }

    fn apply_event(&mut self, event: &Event) {
        use EventType::*;
        let (kind, key) = (event.kind(), event.bytes(Field::Key));
        match kind {
            Synced => {}
            Flush | Reset => {
                self.resets += usize::from(kind == Reset);
                let slot = |field| Slot::new(event.number(field)? as u16);
                let slots = slot(Field::Slot)..=slot(Field::LastSlot);
                self.keys
                    .retain(|key, _| !slots.contains(&Some(Slot::of(key))));
            }
            Delete | Expired => drop(self.keys.remove(key)),
            Set => {
                let entry = self.entry(key, Set);
                entry.string = event.bytes(Field::Value).to_vec();
                entry.expires_at = event.number(Field::ExpiresAt);
            }
            Sibling | HashSet | SetAdd | SortedSetAdd | ListSet | StreamAdd => {
                let element = event.bytes(Field::Element).to_vec();
                self.entry(key, kind)
                    .elements
                    .insert(element, event.clone());
            }
            StreamSetId | GroupSet | ConsumerSet | PendingSet => {
                self.entry(key, StreamAdd)
                    .groups
                    .insert(in_group(kind, event), event.clone());
            }
            _ => {
                let Some(entry) = self.keys.get_mut(key) else {
                    return;
                };
                entry.edit(event);
                if entry.elements.is_empty() && !matches!(entry.kind, Set | StreamAdd) {
                    self.keys.remove(key);
                }
            }
        }
    }

    /// Creates a key unless it has this type.
    fn entry(&mut self, key: &[u8], kind: EventType) -> &mut Entry {
        let kept = self.keys.remove(key).filter(|it| it.kind == kind);
        self.keys
            .entry(key.to_vec())
            .or_insert(kept.unwrap_or(Entry {
                kind,
                expires_at: None,
                string: Vec::new(),
                elements: BTreeMap::new(),
                groups: BTreeMap::new(),
            }))
    }

    /// Returns the reads that compare the mirror with the keys that match a pattern.
    pub fn checks(&self, pattern: &str) -> Vec<Check> {
        let names = self.keys.keys().map(Vec::as_slice);
        let mut checks = vec![Check::new(&[b"KEYS", pattern.as_bytes()], names).unordered(1)];
        for (key, entry) in &self.keys {
            checks.push(entry.check_value(key));
            checks.push(Check::expiry(&[b"PEXPIRETIME", key], entry.expires_at));
            match entry.kind {
                EventType::HashSet => checks.extend(entry.elements.iter().map(|(field, event)| {
                    Check::expiry(
                        &[b"HPEXPIRETIME", key, b"FIELDS", b"1", field],
                        event.number(Field::ExpiresAt),
                    )
                })),
                EventType::SetAdd => {
                    checks.extend(entry.elements.iter().filter_map(|(member, event)| {
                        let at = event.number(Field::ExpiresAt)?;
                        Some(Check::expiry(
                            &[b"SPEXPIRETIME", key, b"MEMBERS", b"1", member],
                            Some(at),
                        ))
                    }))
                }
                EventType::StreamAdd => entry.check_groups(key, &mut checks),
                _ => {}
            }
        }
        checks
    }
}

impl Entry {
    fn edit(&mut self, event: &Event) {
        use EventType::*;
        match event.kind() {
            Expire | Persist => self.expires_at = event.number(Field::ExpiresAt),
            SetRange => {
                let bytes = event.bytes(Field::Value);
                let start = event.number(Field::Offset).unwrap_or(0) as usize;
                self.string
                    .resize(self.string.len().max(start + bytes.len()), 0);
                self.string[start..][..bytes.len()].copy_from_slice(bytes);
            }
            HashDelete | HashExpired | SetRemove | SetExpired | SortedSetRemove | ListRemove
            | StreamDelete => {
                self.elements.remove(event.bytes(Field::Element));
            }
            SortedSetRemoveRange | ListRemoveRange | StreamDeleteRange => {
                let last = rank_of(
                    self.kind,
                    event.bytes(Field::LastScore),
                    event.bytes(Field::LastElement),
                );
                let (kind, range) = (self.kind, rank(self.kind, event)..=last);
                self.elements
                    .retain(|_, it| !range.contains(&rank(kind, it)));
            }
            GroupDelete => drop(self.groups.remove(&in_group(GroupSet, event))),
            ConsumerDelete => drop(self.groups.remove(&in_group(ConsumerSet, event))),
            PendingDelete => drop(self.groups.remove(&in_group(PendingSet, event))),
            _ => panic!("no watch sends {event:?}"),
        }
    }

    fn check_value(&self, key: &[u8]) -> Check {
        use Field::{Element, Score, Value};
        let events = self.sorted(self.elements.values());
        let check = |command: &[&[u8]], fields: &[Field]| {
            let mut expected = Vec::new();
            for event in &events {
                expected.extend(fields.iter().map(|field| event.bytes(*field)));
                expected.extend(event.pairs().iter().map(Vec::as_slice));
            }
            Check::new(command, expected)
        };
        match self.kind {
            EventType::HashSet => check(&[b"HGETALL", key], &[Element, Value]).unordered(2),
            EventType::SetAdd => check(&[b"SMEMBERS", key], &[Element]).unordered(1),
            EventType::SortedSetAdd => check(
                &[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"],
                &[Element, Score],
            ),
            EventType::ListSet => check(&[b"LRANGE", key, b"0", b"-1"], &[Value]),
            EventType::StreamAdd => check(&[b"XRANGE", key, b"-", b"+"], &[Element]),
            EventType::Sibling => {
                Check::new(&[b"GET", key], events.last().map(|it| it.bytes(Value)))
            }
            _ => Check::new(&[b"GET", key], [self.string.as_slice()]),
        }
    }

    fn check_groups(&self, key: &[u8], checks: &mut Vec<Check>) {
        let mut rows = Vec::new();
        for event in self
            .groups
            .values()
            .filter(|it| it.kind() == EventType::GroupSet)
        {
            let group = event.bytes(Field::Group);
            let own = |kind| {
                self.sorted(
                    self.groups
                        .values()
                        .filter(|it| it.kind() == kind && it.bytes(Field::Group) == group),
                )
            };
            let pending = own(EventType::PendingSet).into_iter().flat_map(|it| {
                [
                    it.bytes(Field::Element),
                    named(it, "consumer"),
                    ANY,
                    named(it, "delivery-count"),
                ]
            });
            checks.push(Check::new(
                &[b"XPENDING", key, group, b"-", b"+", b"1000000"],
                pending,
            ));
            let consumers = own(EventType::ConsumerSet).len().to_string();
            let values = [
                group,
                consumers.as_bytes(),
                ANY,
                named(event, "last-delivered-id"),
                ANY,
                ANY,
            ];
            rows.extend(
                values
                    .into_iter()
                    .flat_map(|it| [ANY.to_vec(), it.to_vec()]),
            );
        }
        checks.push(Check::new(
            &[b"XINFO", b"GROUPS", key],
            rows.iter().map(Vec::as_slice),
        ));
    }

    fn sorted<'e>(&self, events: impl Iterator<Item = &'e Event>) -> Vec<&'e Event> {
        let mut ranked = Vec::from_iter(events.map(|it| (rank(self.kind, it), it)));
        ranked.sort_by(|a, b| a.0.partial_cmp(&b.0).expect("no score is NaN"));
        ranked.into_iter().map(|it| it.1).collect()
    }
}

fn in_group(kind: EventType, event: &Event) -> (EventType, Bytes, Bytes) {
    (
        kind,
        event.bytes(Field::Group).to_vec(),
        event.bytes(Field::Element).to_vec(),
    )
}

fn named<'e>(event: &'e Event, name: &str) -> &'e [u8] {
    let pair = event.pairs().chunks(2).find(|it| it[0] == name.as_bytes());
    &pair.expect("a documented name")[1]
}

/// Orders elements by their score, their numbers as a stream's ID, and their bytes.
type Rank = (Option<f64>, Option<(u64, u64)>, Bytes);

fn rank(kind: EventType, event: &Event) -> Rank {
    rank_of(kind, event.bytes(Field::Score), event.bytes(Field::Element))
}

fn rank_of(kind: EventType, score: &[u8], element: &[u8]) -> Rank {
    let id = str::from_utf8(element)
        .ok()
        .filter(|_| kind == EventType::StreamAdd);
    let id = id.and_then(|it| it.split_once('-'));
    let id = id.and_then(|(ms, sequence)| ms.parse().ok().zip(sequence.parse().ok()));
    (parse_f64(score), id, element.to_vec())
}

impl Check {
    fn new<'e>(command: &[&[u8]], expected: impl IntoIterator<Item = &'e [u8]>) -> Check {
        Check {
            command: command.iter().map(|it| it.to_vec()).collect(),
            expected: expected.into_iter().map(<[u8]>::to_vec).collect(),
            unordered: None,
        }
    }

    fn expiry(command: &[&[u8]], at: Option<u64>) -> Check {
        Check::new(command, [at.map_or(-1, i128::from).to_string().as_bytes()])
    }

    fn unordered(mut self, width: usize) -> Check {
        self.unordered = Some(width);
        self
    }

    /// Compares the encoded reply with the prediction.
    ///
    /// # Errors
    /// A description of both.
    pub fn verify(&self, mut reply: &[u8]) -> Result<(), String> {
        let tokens = std::iter::from_fn(|| frame::next_token(&mut reply));
        let scalars = tokens.filter(|it| !b"*%~".contains(&it.kind));
        let mut found = Vec::from_iter(scalars.map(|it| it.content.to_vec()));
        if let Some(width) = self.unordered {
            let mut rows = Vec::from_iter(found.chunks(width));
            rows.sort();
            found = rows.concat();
        }
        let mut pairs = self.expected.iter().zip(&found);
        if found.len() == self.expected.len()
            && pairs.all(|(own, other)| own == other || own == ANY)
        {
            return Ok(());
        }
        let [command, found, expected] = [&self.command, &found, &self.expected]
            .map(|it| it.join(&b' ').escape_ascii().to_string());
        Err(format!(
            "{command} returns [{found:.500}], but the mirror has [{expected:.500}]"
        ))
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::watch::Value;

    use super::*;

    #[test]
    fn any_other_key_value_or_expiry_is_noticed() {
        let mut mirror = Mirror::default();
        let event = Event::new(EventType::Set)
            .with(Field::Key, Value::Bytes(b"k".to_vec()))
            .with(Field::Value, Value::Bytes(b"v".to_vec()));
        mirror.apply_event(&event);
        let checks = mirror.checks("*");
        for (at, right, wrong) in [
            (0_usize, "*1\r\n$1\r\nk\r\n", "*0\r\n"),
            (0, "*1\r\n$1\r\nk\r\n", "*2\r\n$1\r\nk\r\n$1\r\nl\r\n"),
            (1, "$1\r\nv\r\n", "$1\r\nw\r\n"),
            (2, ":-1\r\n", ":7\r\n"),
        ] {
            assert_eq!(checks[at].verify(right.as_bytes()), Ok(()));
            assert!(checks[at].verify(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
