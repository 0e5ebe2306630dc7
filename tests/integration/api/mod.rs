//! Tests of the API port.

mod rest;

mod access;
mod connections;
mod grpc;
mod memory;
mod semantics;
mod streams;
mod upstash;
