//! The default tier: real server processes on loopback, for an ordinary user without other tools.

mod api;
mod backup;
mod changes;
mod cluster;
mod crash;
mod ctl_data;
mod disk_tier;
mod embedded_cluster;
mod front_ends;
mod http;
mod introspection;
mod items;
mod limits;
mod local_cluster;
mod native;
mod native_users;
mod pages;
mod recorded;
mod redis_8;
mod redis_crate;
mod reference;
mod regions;
mod scenarios;
mod start;
mod tls;
mod undeclared_keys;
