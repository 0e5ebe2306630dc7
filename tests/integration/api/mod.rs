//! Tests of the API port.

mod rest;

mod access;
mod connections;
mod upstash;
