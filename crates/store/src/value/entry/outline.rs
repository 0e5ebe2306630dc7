//! Small stand-ins for a value, good enough for commands that overwrite it or use only some of its elements.

use std::collections::BTreeSet;

use coterie_protocol::Incarnation;

use super::{Entry, element_effect};
use crate::effect::{Effect, Kind, StringEncoding};
use crate::{Score, SetView, SortedSetView, Text};

impl Entry {
    /// Returns the number of members of a set or sorted set; 0 for other types.
    pub fn cardinality(&self) -> usize {
        self.set().map_or(0, SetView::len) + self.sorted_set().map_or(0, SortedSetView::len)
    }

    /// Returns these members.
    pub fn members(&self) -> impl Iterator<Item = Text<'_>> {
        let scored = self
            .sorted_set()
            .into_iter()
            .flat_map(SortedSetView::members);
        self.set()
            .into_iter()
            .flat_map(SetView::members)
            .chain(scored.map(|(member, _)| member))
    }

    /// Appends the effects that create a set or sorted set with those `wanted` members that this one has, and with others
    /// up to a cardinality.
    pub fn encode_subset(&self, wanted: &[Vec<u8>], cardinality: usize, out: &mut Vec<u8>) {
        let mut add = |member: &[u8]| {
            let score = self
                .sorted_set()
                .and_then(|it| it.score(member))
                .map(Score::encode);
            let is_member = score.is_some() || self.set().is_some_and(|it| it.contains(member));
            if is_member {
                let value = score.as_ref().map_or(&[][..], |it| &it[..]);
                let at = self.set().and_then(|it| it.expire_at(member));
                element_effect(self.kind(), self.key(), (member, value, at)).encode(out);
            }
            is_member
        };
        let found: BTreeSet<&[u8]> = wanted
            .iter()
            .map(Vec::as_slice)
            .filter(|it| add(it))
            .collect();
        let others = self.members().filter(|it| !found.contains(&it[..]));
        for member in others.take(cardinality.saturating_sub(found.len())) {
            add(&member);
        }
    }

    /// Appends the effects that create a key with the same type and expiry. A list has the same positions at its ends, and
    /// a set has `member` only if this one does, and with its expiry. A module value has only its head.
    pub fn encode_outline(&self, member: &[u8], out: &mut Vec<u8>) {
        if let Some(value) = self.module() {
            let (tag, value) = (value.data_type().tag(), &value.encoded_head());
            return Effect::ModulePut {
                tag,
                key: self.key(),
                value,
                expire_at: self.expire_at(),
            }
            .encode(out);
        }
        let (key, kind) = (self.key(), self.kind());
        // Another member has to join one that expires, or the key would go with it.
        let until = self.set().and_then(|set| set.expire_at(member));
        if until.is_some() {
            element_effect(kind, key, (member, &[], until)).encode(out);
        }
        let mut add = |element: &[u8], value: &[u8]| {
            element_effect(kind, key, (element, value, None)).encode(out)
        };
        // Without room at an end, a push renumbers other elements.
        let list = self.list().filter(|list| {
            [true, false]
                .into_iter()
                .all(|end| list.position_beyond(end, Incarnation::default()).is_some())
        });
        match (kind, list, self.attributes().next()) {
            (Kind::String, ..) => Effect::Put {
                key,
                value: &[],
                encoding: StringEncoding::Raw,
                expire_at: None,
            }
            .encode(out),
            (Kind::Set, ..)
                if until.is_none() && self.set().is_some_and(|set| set.contains(member)) =>
            {
                add(member, &[])
            }
            (Kind::Set | Kind::Hash, ..) => add(if member.is_empty() { b"-" } else { b"" }, &[]),
            (Kind::SortedSet, ..) => add(&[], &Score::encode(0.0)),
            (Kind::List, Some(list), _) => {
                let ends = [0, list.len() - 1].map(|index| list.position_at(index));
                ends.iter()
                    .flatten()
                    .for_each(|position| add(position.as_bytes(), &[]));
            }
            (Kind::Stream, _, Some((name, value))) => {
                Effect::AttributeSet { key, name, value }.encode(out)
            }
            (Kind::Stream, ..) if self.has_cold_pages() => self
                .stream()
                .iter()
                .for_each(|it| add(&it.top_id().to_bytes(), &[])),
            (Kind::List | Kind::Stream, ..) => self.encode_as(key, true, out),
        }
        if let at @ Some(_) = self.expire_at() {
            Effect::ExpireAt { key, at }.encode(out);
        }
    }
}
