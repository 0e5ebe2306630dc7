//! Tests of the API port.
