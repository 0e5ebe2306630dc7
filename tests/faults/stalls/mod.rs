//! Commands on very large values, and long scripts, stall no other client.

mod beside;
mod long_commands;
