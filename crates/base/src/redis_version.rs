//! The version of Redis that clients and scripts are told.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use coterie_protocol::text::DoubleFormat;

/// Version of Redis that clients and scripts are told, unless the setting `redis-version` names another.
pub const REDIS_VERSION: &str = "8.8.0";

/// Interpreters belong to threads, not to nodes, so all nodes of a process show their scripts the version set last.
static IN_SCRIPTS: AtomicU32 = AtomicU32::new(0x0008_0800);

/// A version such as 8.8.0, with a byte for each part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RedisVersion(u32);

impl RedisVersion {
    /// Reads three numbers up to 255, separated by dots.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.').map(|part| part.parse().ok());
        let bytes = [0, parts.next()??, parts.next()??, parts.next()??];
        let is_all = parts.next().is_none();
        is_all.then_some(RedisVersion(u32::from_be_bytes(bytes)))
    }

    /// Returns whether replies that later versions of Redis have changed keep the form of Redis 7.0.
    #[doc(hidden)]
    pub fn is_before_7_2(self) -> bool {
        self.0 < 0x07_02_00
    }

    /// Returns whether this is a release of the given series or a later one.
    #[doc(hidden)]
    pub fn is_at_least(self, major: u8, minor: u8) -> bool {
        self.0 >= u32::from_be_bytes([0, major, minor, 0])
    }

    /// Returns how this version writes floating-point numbers.
    #[doc(hidden)]
    pub fn doubles(self) -> DoubleFormat {
        match self.is_before_7_2() {
            true => DoubleFormat::SeventeenDigits,
            false => DoubleFormat::Shortest,
        }
    }

    /// Returns the version as `redis.REDIS_VERSION_NUM` has it.
    #[doc(hidden)]
    pub fn number(self) -> u32 {
        self.0
    }

    /// Makes this the version that scripts see from now on.
    #[doc(hidden)]
    pub fn show_to_scripts(self) {
        IN_SCRIPTS.store(self.0, Relaxed);
    }

    #[doc(hidden)]
    pub fn in_scripts() -> Self {
        RedisVersion(IN_SCRIPTS.load(Relaxed))
    }
}

impl fmt::Display for RedisVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [_, major, minor, patch] = self.0.to_be_bytes();
        write!(formatter, "{major}.{minor}.{patch}")
    }
}
