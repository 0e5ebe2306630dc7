//! Command table of vector sets.

use coterie_types::DataType;

use crate::executor::spec::CommandSpec;

pub static TYPES: &[&dyn DataType] = &[];

pub static COMMANDS: &[CommandSpec] = &[];
