//! The program of `cargo fuzz` for the target of this name.

#![no_main]

coterie_fuzz::program!(SEARCH);
