//! The test harness of all tiers: server processes, clusters, a blocking RESP client, and comparable replies.

pub mod api;
mod authority;
mod cluster;
pub mod cold;
mod connection;
pub mod install;
mod internal;
pub mod large_values;
mod native_proxy;
pub mod pages;
mod ports;
pub mod process;
mod programs;
mod quoting;
mod reply;
mod resp3;
pub mod scripts;
mod seed;
mod server;
pub mod site;
pub mod visible;
mod wait;

pub use authority::{Authority, Identity};
pub use cluster::{Cluster, Detection, Door, Link, Setup};
pub use connection::{Connection, Protocol};
pub use coterie_torture::network::{Datagram, Host, Network, Path};
pub use internal::Dialler;
pub use native_proxy::{Fault, NativeProxy};
pub use ports::free_port;
pub use programs::{built, command, repository};
pub use quoting::{encode_command, escape, glob_match, split_line};
pub use reply::Reply;
pub use seed::seed;
pub use server::{Options, Program, Server};
pub use wait::{DEADLINE, wait_until};
