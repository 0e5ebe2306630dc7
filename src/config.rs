//! The settings of a node, and the types of their values.
//!
//! An embedding program assigns to the fields of [`Config::default`], or reads a file, the environment and flags with
//! [`Config::load`], which also checks the range of each value:
//!
//! ```
//! use coterie::config::{Config, Loaded};
//!
//! let flags = ["--maxmemory", "1gb"].map(Into::into);
//! let Loaded::Run(config) = Config::load(flags, [])? else {
//!     unreachable!("only flags such as --help print a text");
//! };
//! assert_eq!(config.maxmemory, 1 << 30);
//! # Ok::<(), coterie::config::ConfigError>(())
//! ```

#[doc(inline)]
pub use coterie_config::{
    Address, CertificateUser, ChannelDefault, ClientCertificates, Config, ConfigError,
    DebugCommand, Durability, EndpointType, EventClasses, Layout, Loaded, LogFormat, LogLevel,
    MaxmemoryPolicy, MemoryLimit, OnTimeout, OutputBufferLimit, OutputBufferLimits, Place, Quorum,
    Redirect, RedisVersion, RewriteError, Secret, SetError, Spill, Supervisor, ValueError,
};
