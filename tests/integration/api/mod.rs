//! Tests of the API port.

mod rest;
