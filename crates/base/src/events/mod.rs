//! Classes of keyspace events (<https://redis.io/docs/latest/develop/use/keyspace-notifications/>).

mod subkeys;

pub use subkeys::Subkeys;

bitflags::bitflags! {
    /// Event classes and notification channels: the letters of `notify-keyspace-events`.
    #[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
    pub struct EventClasses: u32 {
        /// `K`: published on the channel of the key.
        const KEYSPACE = 1 << 0;
        /// `E`: published on the channel of the event.
        const KEYEVENT = 1 << 1;
        /// `g`: commands for keys of any type (`del`, `expire`, `rename_from`, …).
        const GENERIC = 1 << 2;
        /// `$`: strings.
        const STRING = 1 << 3;
        /// `l`: lists.
        const LIST = 1 << 4;
        /// `s`: sets.
        const SET = 1 << 5;
        /// `h`: hashes.
        const HASH = 1 << 6;
        /// `z`: sorted sets.
        const SORTED_SET = 1 << 7;
        /// `x`: a key expired.
        const EXPIRED = 1 << 8;
        /// `e`: a key was evicted.
        const EVICTED = 1 << 9;
        /// `t`: streams.
        const STREAM = 1 << 10;
        /// `m`: a missing key was read.
        const MISS = 1 << 11;
        /// `d`: values of modules.
        const MODULE = 1 << 12;
        /// `n`: a key was created.
        const NEW = 1 << 13;
        /// `o`: the whole value of a key was replaced.
        const OVERWRITTEN = 1 << 14;
        /// `c`: a value was replaced by one of another type.
        const TYPE_CHANGED = 1 << 15;
        /// `a`: arrays.
        const ARRAY = 1 << 16;
        /// `S`: published with its fields on the channel of the key.
        const SUBKEYSPACE = 1 << 17;
        /// `T`: published with its fields on the channel of the event.
        const SUBKEYEVENT = 1 << 18;
        /// `I`: published on the channel of each field.
        const SUBKEYSPACE_ITEM = 1 << 19;
        /// `V`: published with its fields on the channel of the event and the key.
        const SUBKEYSPACE_EVENT = 1 << 20;
    }
}

impl EventClasses {
    /// `A`: every class except misses, new keys and replaced values.
    pub const ALL: EventClasses = EventClasses::GENERIC
        .union(EventClasses::STRING)
        .union(EventClasses::LIST)
        .union(EventClasses::SET)
        .union(EventClasses::HASH)
        .union(EventClasses::SORTED_SET)
        .union(EventClasses::EXPIRED)
        .union(EventClasses::EVICTED)
        .union(EventClasses::STREAM)
        .union(EventClasses::MODULE)
        .union(EventClasses::ARRAY);
    /// Both kinds of channels for whole keys.
    pub const WAYS: EventClasses = EventClasses::KEYSPACE.union(EventClasses::KEYEVENT);
    /// The classes whose events can name fields or members.
    #[doc(hidden)]
    pub const WITH_SUBKEYS: EventClasses = EventClasses::HASH.union(EventClasses::SET);
    /// The kinds of channels that name the fields of a hash, or the members of a set.
    pub const SUBKEY_WAYS: EventClasses = EventClasses::SUBKEYSPACE
        .union(EventClasses::SUBKEYEVENT)
        .union(EventClasses::SUBKEYSPACE_ITEM)
        .union(EventClasses::SUBKEYSPACE_EVENT);

    /// Messages and logs have 16 bits for classes. Newer ones take those of `K` and `E`, which never occur there.
    const ON_THE_WIRE: [(EventClasses, u16); 2] = [
        (EventClasses::ARRAY, 1 << 0),
        (EventClasses::SUBKEY_WAYS, 1 << 1),
    ];

    /// Letters in the order in which they are shown.
    const LETTERS: [(char, EventClasses); 21] = [
        ('g', EventClasses::GENERIC),
        ('$', EventClasses::STRING),
        ('l', EventClasses::LIST),
        ('s', EventClasses::SET),
        ('h', EventClasses::HASH),
        ('z', EventClasses::SORTED_SET),
        ('x', EventClasses::EXPIRED),
        ('e', EventClasses::EVICTED),
        ('t', EventClasses::STREAM),
        ('d', EventClasses::MODULE),
        ('a', EventClasses::ARRAY),
        ('n', EventClasses::NEW),
        ('o', EventClasses::OVERWRITTEN),
        ('c', EventClasses::TYPE_CHANGED),
        ('K', EventClasses::KEYSPACE),
        ('E', EventClasses::KEYEVENT),
        ('m', EventClasses::MISS),
        ('S', EventClasses::SUBKEYSPACE),
        ('T', EventClasses::SUBKEYEVENT),
        ('I', EventClasses::SUBKEYSPACE_ITEM),
        ('V', EventClasses::SUBKEYSPACE_EVENT),
    ];

    /// Parses letters; `None` if one is unknown.
    pub fn parse(text: &str) -> Option<EventClasses> {
        let mut classes = EventClasses::empty();
        for letter in text.chars() {
            classes |= if letter == 'A' {
                EventClasses::ALL
            } else {
                EventClasses::LETTERS
                    .iter()
                    .find(|(known, _)| *known == letter)?
                    .1
            };
        }
        Some(classes)
    }

    /// Returns the letters, with `A` in place of all its classes.
    pub fn letters(self) -> String {
        let (mut text, mut rest) = (String::new(), self);
        if self.contains(EventClasses::ALL) {
            text.push('A');
            rest -= EventClasses::ALL;
        }
        let letters = EventClasses::LETTERS
            .iter()
            .filter(|(_, class)| rest.contains(*class));
        text.extend(letters.map(|(letter, _)| letter));
        text
    }

    /// Returns the event classes that some channel publishes, with [`EventClasses::SUBKEY_WAYS`] if one names fields.
    #[doc(hidden)]
    pub fn noted(self) -> EventClasses {
        let mut noted = EventClasses::empty();
        if self.intersects(EventClasses::WAYS) {
            noted |= self - EventClasses::WAYS - EventClasses::SUBKEY_WAYS;
        }
        if self.intersects(EventClasses::WITH_SUBKEYS) && self.intersects(EventClasses::SUBKEY_WAYS)
        {
            noted |= (self & EventClasses::WITH_SUBKEYS) | EventClasses::SUBKEY_WAYS;
        }
        noted
    }

    /// Encodes noted classes for another node.
    #[doc(hidden)]
    pub fn to_wire(self) -> u16 {
        let newer = Self::ON_THE_WIRE.iter().filter(|it| self.intersects(it.0));
        newer.fold((self - Self::WAYS).bits() as u16, |bits, it| bits | it.1)
    }

    #[doc(hidden)]
    pub fn from_wire(bits: u16) -> EventClasses {
        let newer = Self::ON_THE_WIRE.iter().filter(|it| bits & it.1 != 0);
        newer.fold(
            Self::from_bits_retain(bits.into()) - Self::WAYS,
            |all, it| all | it.0,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_classes_keep_their_bits_between_nodes() {
        for (set, noted, wire) in [
            ("Ehc", "hc", 0x8040),
            ("Ka", "a", 1),
            ("AI", "shSTIV", 0x62),
            ("gS", "", 0),
        ] {
            assert_eq!(EventClasses::parse(set).unwrap().noted().to_wire(), wire);
            assert_eq!(EventClasses::from_wire(wire).letters(), noted);
        }
    }

    #[test]
    fn letters_are_shown_as_redis_does() {
        for (set, shown) in [
            ("", ""),
            ("KEA", "AKE"),
            ("nmEKdtezx", "zxetdnKEm"),
            ("g$lshzxetda", "A"),
            ("VITSaKmnd", "danKmSTIV"),
            ("Ex", "xE"),
            // Redis 7.0 leaves out the `n` here.
            ("KEAmn", "AnKEm"),
        ] {
            assert_eq!(EventClasses::parse(set).unwrap().letters(), shown);
        }
        assert!(EventClasses::parse("KEq").is_none());
        assert!(EventClasses::parse("gx").unwrap().noted().is_empty());
    }
}
