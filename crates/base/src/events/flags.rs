//! The operations of a set of flags. `bitflags!` can't generate them, because `bits` was released as a `u16`.

use std::{fmt, ops};

use bitflags::Flags;
use bitflags::iter::{Iter, IterNames};

use super::EventClasses;

/// Defines the flags, each with the number of its bit.
macro_rules! define {
    ($($(#[$doc:meta])* $name:ident = $bit:literal;)+) => {
        impl EventClasses {
            $($(#[$doc])* pub const $name: Self = Self(1 << $bit);)+

            pub const fn all() -> Self {
                Self($(Self::$name.0)|+)
            }
        }

        impl bitflags::Flags for EventClasses {
            const FLAGS: &'static [bitflags::Flag<Self>] = &[$(bitflags::Flag::new(stringify!($name), Self::$name)),+];
            type Bits = u32;

            fn bits(&self) -> u32 {
                self.0
            }

            fn from_bits_retain(bits: u32) -> Self {
                Self(bits)
            }
        }
    };
}
pub(super) use define;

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

    pub const fn complement(self) -> Self {
        Self::all().difference(self)
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Flags::from_name(name)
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

    pub fn iter(&self) -> Iter<Self> {
        Flags::iter(self)
    }

    pub fn iter_names(&self) -> IterNames<Self> {
        Flags::iter_names(self)
    }
}

macro_rules! operator {
    ($name:ident, $plain:ident::$apply:ident, $assigning:ident::$assign:ident, $($symbols:tt)+) => {
        impl EventClasses {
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

impl IntoIterator for EventClasses {
    type Item = Self;
    type IntoIter = Iter<Self>;

    fn into_iter(self) -> Iter<Self> {
        self.iter()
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
