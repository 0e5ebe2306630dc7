//! Tells where each setting's value has come from, and whether any source has stated it at all.

use std::sync::LazyLock;

use coterie_base::cluster_version::ClusterVersion;
use coterie_protocol::internal::Capability;

use crate::error::{Place, SetError};
use crate::parameter::{self, lookup};
use crate::table::{CLUSTER_ENABLED, Config};

/// The setting whose default an upgrade keeps.
pub(crate) const REDIS_VERSION: &str = "redis-version";

static DEFAULTS: LazyLock<Config> = LazyLock::new(Config::default);

/// The source that has set a value last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// No source has set it.
    Default,
    /// The configuration file, or the standard input.
    File,
    /// An environment variable.
    Environment,
    /// The command line.
    Flag,
    /// [`Config::set`], which also applies the cluster's values.
    Command,
    /// An assignment to the field, by an embedding program or by the server.
    Program,
}

impl Source {
    pub(crate) fn of(place: &Place) -> Source {
        match place {
            Place::File { .. } => Source::File,
            Place::Environment(_) => Source::Environment,
            Place::Flag(_) => Source::Flag,
        }
    }

    /// Returns its name in replies.
    pub fn as_str(self) -> &'static str {
        match self {
            Source::Default => "default",
            Source::File => "file",
            Source::Environment => "environment",
            Source::Flag => "flag",
            Source::Command => "command",
            Source::Program => "program",
        }
    }
}

impl Config {
    /// The encoding of a setting without a value in the cluster's metadata, whose entries can't be removed. It is not UTF-8,
    /// so no setting can have it, and earlier versions keep the value of their own files.
    #[doc(hidden)]
    pub const UNSET: &[u8] = b"\xff";

    /// Returns the names of all settings that have an effect.
    #[doc(hidden)]
    pub fn names() -> impl Iterator<Item = &'static str> {
        parameter::all()
            .filter(|it| it.is_documented())
            .map(|it| it.name)
    }

    /// Returns the name that an alias or another spelling stands for.
    #[doc(hidden)]
    pub fn proper_name(name: &[u8]) -> Option<&'static str> {
        Some(lookup(str::from_utf8(name).ok()?)?.parameter.name)
    }

    /// Returns the value of a setting, even of one that `CONFIG GET` leaves out.
    #[doc(hidden)]
    pub fn text(&self, name: &str) -> Option<String> {
        lookup(name).map(|it| it.get(self))
    }

    /// Replaces the defaults that decide what clients see by those of the version which created the cluster.
    #[doc(hidden)]
    pub fn keep_defaults_of(&mut self, created: ClusterVersion) {
        self.origin.announces_members = !created.has(Capability::OneRedis);
        let default = created.redis_version();
        if self.source(REDIS_VERSION) == Source::Default {
            self.redis_version = default;
        }
        self.origin.kept_redis_version = Some(default);
    }

    fn default_text(&self, name: &str) -> Option<String> {
        match self.origin.kept_redis_version {
            Some(kept) if name == REDIS_VERSION => Some(kept.to_string()),
            _ => DEFAULTS.text(name),
        }
    }

    /// Compares `redis-version` under one default, since files don't know the kept one.
    pub(crate) fn differs_in_redis_version(&self, other: &Config) -> bool {
        let knowing = if self.origin.kept_redis_version.is_some() {
            self
        } else {
            other
        };
        let value = |it: &Config| {
            it.stated(REDIS_VERSION)
                .or(knowing.default_text(REDIS_VERSION))
        };
        value(self) != value(other)
    }

    /// Returns the source of the setting with this proper name.
    #[doc(hidden)]
    pub fn source(&self, name: &str) -> Source {
        match self.origin.stated.get(name) {
            Some(source) => *source,
            None if self.text(name) == self.default_text(name) => Source::Default,
            None => Source::Program,
        }
    }

    /// Returns the value of a setting if a source has given one, be it equal to the default.
    #[doc(hidden)]
    pub fn stated(&self, name: &str) -> Option<String> {
        self.text(name)
            .filter(|_| self.source(name) != Source::Default)
    }

    /// Encodes a setting for the cluster's metadata.
    #[doc(hidden)]
    pub fn entry(&self, name: &str) -> Vec<u8> {
        self.stated(name)
            .map_or(Config::UNSET.into(), String::into_bytes)
    }

    /// Returns these settings with one replaced by what [`entry`](Self::entry) has encoded.
    #[doc(hidden)]
    pub fn with_entry(&self, name: &[u8], value: &[u8]) -> Result<Config, SetError> {
        let Some(name) = Config::proper_name(name).filter(|_| value == Config::UNSET) else {
            return self.set(&[(name, value)]);
        };
        let default = self.default_text(name).unwrap_or_default();
        let mut config = self.set(&[(name.as_bytes(), default.as_bytes())])?;
        config.origin.stated.remove(name);
        config.origin.disables_cluster &= name != CLUSTER_ENABLED;
        Ok(config)
    }
}
