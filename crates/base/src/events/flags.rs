//! The operations of a set of flags. `bitflags!` can't generate them, because `bits` was released as a `u16`.

use std::{fmt, ops};

use bitflags::{Flag, Flags};

use super::EventClasses;

/// Defines the flags, each with the number of its bit.
macro_rules! define {
    ($($(#[$doc:meta])* $name:ident = $bit:literal;)+) => {
        impl EventClasses {
            $($(#[$doc])* pub const $name: Self = Self(1 << $bit);)+

            const NAMED: &[bitflags::Flag<Self>] = &[$(bitflags::Flag::new(stringify!($name), Self::$name)),+];

            pub const fn all() -> Self {
                Self($(Self::$name.0)|+)
            }
        }
    };
}
pub(super) use define;

/// Implements trait methods with the inherent methods of the same names.
macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)+) => {$(
        fn $name($($argument: $type),*) $(-> $result)? {
            Self::$name($($argument),*)
        }
    )+};
}

/// `Bits`, and the trait's own iterators, cover the first 16 flags. `FLAGS` and the set operations cover all.
impl Flags for EventClasses {
    const FLAGS: &'static [Flag<Self>] = Self::NAMED;
    type Bits = u16;

    // The provided methods compute with `Bits`, and would drop the other flags.
    delegate! {
        fn bits(self: &Self) -> u16;
        fn from_bits_retain(bits: u16) -> Self;
        fn from_name(name: &str) -> Option<Self>;
        fn all() -> Self;
        fn is_empty(self: &Self) -> bool;
        fn is_all(self: &Self) -> bool;
        fn intersects(self: &Self, other: Self) -> bool;
        fn contains(self: &Self, other: Self) -> bool;
        fn insert(self: &mut Self, other: Self);
        fn remove(self: &mut Self, other: Self);
        fn toggle(self: &mut Self, other: Self);
        fn union(self: Self, other: Self) -> Self;
        fn intersection(self: Self, other: Self) -> Self;
        fn difference(self: Self, other: Self) -> Self;
        fn symmetric_difference(self: Self, other: Self) -> Self;
        fn complement(self: Self) -> Self;
    }

    fn all_named() -> Self {
        Self::all()
    }

    fn truncate(&mut self) {
        *self &= Self::all();
    }
}

impl EventClasses {
    pub const fn empty() -> Self {
        Self(0)
    }

    pub const fn all_bits(self) -> u32 {
        self.0
    }

    /// Returns the bits of the first 16 flags.
    pub const fn bits(&self) -> u16 {
        self.0 as u16
    }

    pub const fn from_bits(bits: u16) -> Option<Self> {
        Some(Self(bits as u32))
    }

    pub const fn from_bits_truncate(bits: u16) -> Self {
        Self(bits as u32)
    }

    pub const fn from_bits_retain(bits: u16) -> Self {
        Self(bits as u32)
    }

    pub const fn is_empty(&self) -> bool {
        self.0 == 0
    }

    pub const fn is_all(&self) -> bool {
        self.contains(Self::all())
    }

    pub const fn intersects(&self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub const fn contains(&self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    #[must_use]
    pub const fn complement(self) -> Self {
        Self::all().difference(self)
    }

    pub fn from_name(name: &str) -> Option<Self> {
        let flag = Self::NAMED.iter().find(|flag| flag.name() == name)?;
        Some(*flag.value())
    }

    pub fn insert(&mut self, other: Self) {
        *self |= other;
    }

    pub fn remove(&mut self, other: Self) {
        *self -= other;
    }

    pub fn toggle(&mut self, other: Self) {
        *self ^= other;
    }

    pub fn set(&mut self, other: Self, value: bool) {
        Flags::set(self, other, value);
    }
}

macro_rules! operator {
    ($name:ident, $plain:ident::$apply:ident, $assigning:ident::$assign:ident, $($symbols:tt)+) => {
        impl EventClasses {
            #[must_use]
            pub const fn $name(self, other: Self) -> Self {
                Self(self.0 $($symbols)+ other.0)
            }
        }

        impl ops::$plain for EventClasses {
            type Output = Self;

            fn $apply(self, other: Self) -> Self {
                self.$name(other)
            }
        }

        impl ops::$assigning for EventClasses {
            fn $assign(&mut self, other: Self) {
                *self = self.$name(other);
            }
        }
    };
}
operator!(union, BitOr::bitor, BitOrAssign::bitor_assign, |);
operator!(intersection, BitAnd::bitand, BitAndAssign::bitand_assign, &);
operator!(symmetric_difference, BitXor::bitxor, BitXorAssign::bitxor_assign, ^);
operator!(difference, Sub::sub, SubAssign::sub_assign, &!);

impl ops::Not for EventClasses {
    type Output = Self;

    fn not(self) -> Self {
        self.complement()
    }
}

impl Extend<Self> for EventClasses {
    fn extend<T: IntoIterator<Item = Self>>(&mut self, flags: T) {
        *self |= Self::from_iter(flags);
    }
}

impl FromIterator<Self> for EventClasses {
    fn from_iter<T: IntoIterator<Item = Self>>(flags: T) -> Self {
        flags.into_iter().fold(Self::empty(), Self::union)
    }
}

impl fmt::Debug for EventClasses {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "EventClasses({})", self.letters())
    }
}

macro_rules! radixes {
    ($($radix:ident),+) => {$(
        impl fmt::$radix for EventClasses {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::$radix::fmt(&self.0, out)
            }
        }
    )+};
}
radixes!(Binary, Octal, LowerHex, UpperHex);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trait_has_16_bits_and_keeps_the_other_flags() {
        let mut classes: EventClasses = Flags::from_name("ARRAY").unwrap();
        assert!(!Flags::is_empty(&classes));
        Flags::set(&mut classes, EventClasses::HASH, true);
        Flags::truncate(&mut classes);
        assert_eq!(classes.letters(), "ha");
        assert_eq!(Flags::bits(&classes), 0x40_u16);
    }
}
