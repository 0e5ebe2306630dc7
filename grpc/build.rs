//! Generates the code of the service.

fn main() {}
