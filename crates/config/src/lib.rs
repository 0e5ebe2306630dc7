//! The configuration of a node: settings, users, certificates and the service manager.
//!
//! It must not know of keys or of a running node.
//!
//! The settings of a server: one typed struct, filled from defaults, a file, the environment, flags and `CONFIG SET`.
//!
//! Each source overrides the one before it:
//!
//! 1. the defaults in the table of parameters,
//! 2. a TOML, YAML or redis.conf file (`--config FILE`, a first argument that is no flag, or `COTERIE_CONFIG`), then the
//!    standard input if it is asked for (`-`),
//! 3. environment variables (`COTERIE_TCP_BACKLOG=511`),
//! 4. flags (`--tcp-backlog 511` or `--tcp-backlog=511`),
//! 5. `CONFIG SET` while the server runs.
//!
//! This crate is internal, and may change in any version.

// One static table (the `table` module) names every parameter once; the fields of `Config`, the file, the
// environment, the flags, `--help`, the example file and `CONFIG GET|SET|REWRITE` all come from it. Names, ranges and
// error texts are those of Redis 7.0 wherever it has the same parameter. Parameters that only Redis has are in a table
// of their own (the `inert` module).

pub mod acl;
mod address;
pub mod descriptors;
mod environment;
mod ephemeral;
mod error;
mod example;
mod file;
mod flags;
mod inert;
mod keywords;
mod kind;
pub mod listen;
mod loading;
mod log_targets;
pub mod logging;
mod parameter;
mod redis_conf;
pub mod redis_files;
mod rewrite;
mod rows;
pub mod service;
mod source;
mod substitutes;
mod suggest;
mod table;
pub mod tls;
mod toml_file;
mod values;
mod yaml_file;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

pub use address::Address;
pub use error::{ConfigError, Place, RewriteError, SetError, ValueError};
pub use keywords::{
    CertificateUser, ChannelDefault, ClientCertificates, DebugCommand, Durability, EndpointType,
    Layout, LogFormat, LogLevel, MaxmemoryPolicy, OnTimeout, Redirect, Spill, Supervisor,
};
pub use source::Source;
pub use table::Config;
pub use table::ROUND_TRIP_MAX_MS;
pub use values::{MemoryLimit, OutputBufferLimit, OutputBufferLimits, Secret};

// Types of fields that other modules define.
#[doc(inline)]
pub use coterie_base::events::EventClasses;
#[doc(inline)]
pub use coterie_base::redis_version::RedisVersion;
#[doc(inline)]
pub use coterie_protocol::Quorum;

pub use keywords::log_durability;

pub use rewrite::replace as replace_file;

use coterie_protocol::text::glob::{self, Case};

use loading::{Loading, absolute};
use parameter::{Change, NamedParameter, entries, lookup};

/// Action that the command line asks for.
#[derive(Debug)]
pub enum Loaded {
    /// Start a server with these settings.
    Run(Box<Config>),
    /// Print this text and exit with success (`--help`, `--version`, `--print-default-config`).
    Print(String),
}

/// Where a configuration came from, beyond the values of its parameters.
#[derive(Clone, Debug, Default)]
struct Sources {
    /// The file that was loaded, as an absolute path.
    file: Option<PathBuf>,
    /// Bytes read from the standard input.
    input: Vec<u8>,
    /// The value of `COTERIE_LOG`, a filter that stands in for `loglevel` at start.
    log_filter: Option<String>,
    /// See [`Config::keep_defaults_of`].
    kept_redis_version: Option<RedisVersion>,
    /// See [`Config::announces_members`].
    announces_members: bool,
    /// Whether a source says `cluster-enabled no`, which means more than the default of the same value.
    disables_cluster: bool,
    /// See [`Config::make_ephemeral`].
    replaced: Option<ephemeral::Replaced>,
    /// The source of each setting that one has given, by its proper name.
    stated: BTreeMap<&'static str, Source>,
    /// Warnings about environment variables that were ignored.
    warnings: Vec<String>,
}

/// Spelling out a default value leaves two configurations equal.
impl PartialEq for Sources {
    fn eq(&self, other: &Self) -> bool {
        self.file == other.file && self.input == other.input && self.log_filter == other.log_filter
    }
}

impl Config {
    /// Reads all sources: `args` are the arguments after the program's name, `environment` all variables of the process
    /// (`std::env::vars_os()`); those without the prefix `COTERIE_` are ignored.
    ///
    /// # Errors
    ///
    /// An unknown name or a bad value in any source, with its place; a file that can't be read. An unknown environment
    /// variable is an error only if it may be meant for a security setting, `dir` or `join`.
    pub fn load(
        args: impl IntoIterator<Item = OsString>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Loaded, ConfigError> {
        Config::load_with(args, environment, std::io::stdin())
    }

    /// Returns the warnings about environment variables that were ignored.
    #[doc(hidden)]
    pub fn warnings(&self) -> &[String] {
        &self.origin.warnings
    }

    /// Returns whether the node is meant to share a cluster with those in `join`.
    #[doc(hidden)]
    pub fn joins(&self) -> bool {
        !self.join.is_empty() && self.cluster_size != 1
    }

    /// Checks these settings, whose fields a program may have set to values that no source could give.
    #[doc(hidden)]
    pub fn check(&self, names: &[&str]) -> Result<(), String> {
        for parameter in parameter::all().filter(|it| names.contains(&it.name)) {
            (parameter.set)(&mut self.clone(), &(parameter.get)(self))
                .map_err(|reason| format!("'{}' is invalid: {reason}", parameter.name))?;
        }
        Ok(())
    }

    /// As [`load`](Self::load), with `input` in place of the standard input.
    pub(crate) fn load_with(
        args: impl IntoIterator<Item = OsString>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        input: impl std::io::Read,
    ) -> Result<Loaded, ConfigError> {
        let flags = match flags::parse(args)? {
            flags::Parsed::Print(text) => return Ok(Loaded::Print(text)),
            flags::Parsed::Run(flags) => flags,
        };
        let environment = environment::parse(environment)?;
        let mut loading = Loading::default();
        if let Some(path) = flags.file.clone().or(environment.file) {
            file::load(&path, &mut loading)?;
            loading.config.origin.file = Some(absolute(&path));
        }
        if flags.reads_input {
            let path = Path::new("standard input");
            let bytes = file::read_bytes(input);
            let bytes = bytes.map_err(|source| ConfigError::Read {
                path: path.to_owned(),
                source,
            })?;
            file::apply(path, &bytes, &mut loading)?;
            loading.config.origin.input = bytes;
        }
        loading.config.origin.log_filter = environment.log_filter;
        loading.config.origin.warnings = environment.warnings;
        for assignment in &environment.assignments {
            loading.set(assignment)?;
        }
        flags.apply(&mut loading)?;
        Ok(Loaded::Run(Box::new(loading.finish())))
    }

    /// Returns the parameters that match `pattern` with their values, in the form of `CONFIG GET` (memory in bytes,
    /// switches as `yes` or `no`) and the order of the table. Case doesn't matter. As in Redis, a name without
    /// wildcards is returned in the caller's spelling, and aliases are listed as parameters of their own.
    #[must_use]
    pub fn get(&self, pattern: &[u8]) -> Vec<(Cow<'static, str>, String)> {
        if !glob::has_wildcard(pattern) {
            let Ok(name) = str::from_utf8(pattern) else {
                return Vec::new();
            };
            return lookup(name)
                .filter(NamedParameter::is_shown)
                .map(|entry| (Cow::Owned(name.to_owned()), entry.get(self)))
                .into_iter()
                .collect();
        }
        entries()
            .filter(|entry| entry.is_shown() && !inert::is_hidden(entry.parameter))
            .filter(|entry| glob::matches(pattern, entry.name().as_bytes(), Case::Insensitive))
            .map(|entry| (Cow::Borrowed(entry.name()), entry.get(self)))
            .collect()
    }

    /// Returns a copy of these settings with all `pairs` of name and value applied, as `CONFIG SET` does: all or
    /// nothing.
    ///
    /// # Errors
    ///
    /// The first pair that can't be set. The error's text is Redis' own, without the leading `ERR `. As in Redis,
    /// every name is checked before any value is.
    pub fn set(&self, pairs: &[(&[u8], &[u8])]) -> Result<Config, SetError> {
        let mut found: Vec<(NamedParameter, &[u8], &[u8])> =
            Vec::with_capacity(pairs.len().min(64));
        for &(name, value) in pairs {
            let entry = str::from_utf8(name)
                .ok()
                .and_then(lookup)
                .filter(NamedParameter::is_shown)
                .ok_or_else(|| SetError::unknown(name))?;
            if entry.parameter.change == Change::AtStart {
                return Err(SetError::failed(name, ValueError::IMMUTABLE));
            }
            // Only distinct parameters get this far, so the scan is bounded by the table.
            let given = |(other, ..): &(NamedParameter, &[u8], &[u8])| {
                std::ptr::eq(other.parameter, entry.parameter)
            };
            if found.iter().any(given) {
                return Err(SetError::failed(name, ValueError::DUPLICATE));
            }
            found.push((entry, name, value));
        }
        let mut config = self.clone();
        for (entry, name, value) in found {
            entry
                .assign_bytes(&mut config, value)
                .map_err(|reason| SetError::failed(name, reason))?;
            (config.origin.stated).insert(entry.parameter.name, Source::Command);
            if entry.parameter.change == Change::Settled && entry.get(&config) != entry.get(self) {
                return Err(SetError::failed(name, ValueError::IMMUTABLE));
            }
        }
        if self.ephemeral
            && redis_files::is_appendonly(&config)
            && !redis_files::is_appendonly(self)
        {
            return Err(SetError::failed(b"appendonly", ValueError::EPHEMERAL));
        }
        Ok(config)
    }

    /// Returns the names of the parameters in which `self` and `other` differ, without aliases.
    #[must_use]
    #[doc(hidden)]
    pub fn changed(&self, other: &Config) -> Vec<&'static str> {
        parameter::all()
            .filter(|parameter| match parameter.name {
                source::REDIS_VERSION => self.differs_in_redis_version(other),
                _ => (parameter.get)(self) != (parameter.get)(other),
            })
            .map(|parameter| parameter.name)
            .collect()
    }

    /// Returns the names of the parameters that differ from other settings, if only by being given explicitly.
    #[doc(hidden)]
    pub fn stated_beyond(&self, other: &Config) -> Vec<&'static str> {
        let mut names = self.changed(other);
        if self.disables_cluster() && !other.disables_cluster() && !other.cluster_enabled {
            names.push("cluster-enabled");
        }
        names
    }

    /// Returns the proper name of a parameter if `CONFIG SET` changes it for the whole cluster.
    #[must_use]
    #[doc(hidden)]
    pub fn cluster_wide(name: &[u8]) -> Option<&'static str> {
        let parameter = lookup(str::from_utf8(name).ok()?)?.parameter;
        (parameter.change == Change::ClusterWide).then_some(parameter.name)
    }

    /// Returns the settings of Redis that have no effect here, but have other values than their defaults.
    pub fn without_effect(&self) -> Vec<&'static str> {
        self.inert.names().collect()
    }

    /// Writes the settings back to the file that was loaded, as `CONFIG REWRITE` does: comments, order and unknown
    /// lines stay, values that differ are replaced in place, and what is new goes to the end. The file is replaced
    /// atomically and synced. This blocks on the disk.
    ///
    /// # Errors
    ///
    /// No file was loaded, or it can't be read, understood or written.
    pub fn rewrite(&self) -> Result<(), RewriteError> {
        rewrite::rewrite(&self.as_configured())
    }

    /// Returns the number of threads that serve clients.
    #[must_use]
    #[doc(hidden)]
    pub fn thread_count(&self) -> usize {
        // Finding it takes several reads of the files of cgroups.
        static CORES: LazyLock<usize> =
            LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
        match self.threads {
            0 => *CORES,
            threads => threads,
        }
    }

    /// Returns whether the node needs certificates.
    #[must_use]
    #[doc(hidden)]
    pub fn uses_tls(&self) -> bool {
        self.tls_port != 0 || self.tls_cluster || self.tls_http || self.tls_api
    }

    /// Returns whether `tls-port` is the only port for Redis clients.
    #[must_use]
    #[doc(hidden)]
    pub fn has_only_tls_port(&self) -> bool {
        self.port == 0 && self.tls_port != 0
    }

    /// Returns whether Redis clients must use TLS. No other port may then be a way around it.
    #[must_use]
    #[doc(hidden)]
    pub fn is_tls_only(&self) -> bool {
        self.has_only_tls_port() && !self.tls_optional
    }

    /// Returns whether they must present a certificate, too.
    #[must_use]
    #[doc(hidden)]
    pub fn requires_certificates(&self) -> bool {
        self.is_tls_only() && self.tls_auth_clients == ClientCertificates::Yes
    }

    /// Returns the port for clients that a cluster knows this node by: `port`, or `tls-port` if that is the only one or
    /// `tls-cluster` is set. 0 if there is none.
    #[must_use]
    #[doc(hidden)]
    pub fn client_port(&self) -> u16 {
        match self.tls_port != 0 && (self.port == 0 || self.tls_cluster) {
            true => self.tls_port,
            false => self.port,
        }
    }

    /// Returns whether clients are sent to the master of a key's slot, as in Redis Cluster.
    #[inline]
    #[doc(hidden)]
    pub fn redirects(&self) -> bool {
        match self.redirect {
            Redirect::Auto => self.cluster_enabled && !self.announces_members(),
            Redirect::Proxy => false,
            Redirect::Moved => true,
        }
    }

    /// Returns whether the cluster has the defaults of a version before 0.1.16, whose members announce a cluster and
    /// forward all requests.
    #[inline]
    #[doc(hidden)]
    pub fn announces_members(&self) -> bool {
        self.origin.announces_members
    }

    /// Returns whether `cluster-enabled no` was given explicitly.
    #[doc(hidden)]
    pub fn disables_cluster(&self) -> bool {
        self.origin.disables_cluster && !self.cluster_enabled
    }

    /// Returns the absolute path of the file the settings were read from, if any.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        self.origin.file.as_deref()
    }

    /// Returns the settings that were read from the standard input; empty if it was not read.
    #[must_use]
    #[doc(hidden)]
    pub fn input(&self) -> &[u8] {
        &self.origin.input
    }

    /// Returns a TOML file that has every parameter with its documentation and default.
    #[must_use]
    #[doc(hidden)]
    pub fn example() -> String {
        example::text()
    }

    /// Whether the value of this parameter is a secret, which logs (`SLOWLOG`, `MONITOR`) must not show.
    #[must_use]
    #[doc(hidden)]
    pub fn is_secret(name: &[u8]) -> bool {
        str::from_utf8(name)
            .ok()
            .and_then(lookup)
            .is_some_and(|entry| entry.parameter.secret)
    }
}

#[cfg(test)]
coterie_base::unit_tests!();
