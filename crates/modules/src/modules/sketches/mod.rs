//! Command tables of probabilistic data types.

pub mod bloom;
pub mod count_min;
pub mod cuckoo;
pub mod t_digest;
pub mod top_k;

pub use coterie_sketches::TYPES;

use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, KeyFlags, KeySpec, Keys, Positions,
};

const READ: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const STORE: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);

const READS: CommandSpec = CommandSpec {
    flags: Flags::READONLY,
    keys: Keys::FIRST,
    key_specs: &[KeySpec::first(READ)],
    ..CommandSpec::NEW
};
const READS_FAST: CommandSpec = CommandSpec {
    flags: READS.flags.union(Flags::FAST),
    ..READS
};
const SHRINKS: CommandSpec = CommandSpec {
    flags: Flags::WRITE,
    key_specs: &[KeySpec::first(STORE)],
    ..READS
};
const GROWS: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::DENYOOM),
    ..SHRINKS
};
/// Its reply has counts or items of the sketch.
const COUNTS: CommandSpec = CommandSpec {
    key_specs: &[KeySpec::first(STORE.union(KeyFlags::ACCESS))],
    ..GROWS
};
const CREATES: CommandSpec = CommandSpec {
    flags: GROWS.flags.union(Flags::FAST),
    ..GROWS
};
const MERGES: CommandSpec = CommandSpec {
    flags: GROWS.flags.union(Flags::MOVABLEKEYS),
    keys: Keys::Found(|request| Positions::counted(request, 2).after(1)),
    key_specs: &[KeySpec::first(STORE), KeySpec::counted(READ, 2)],
    ..GROWS
};

const KEY: Argument = Argument::key("key");
const DESTINATION: Argument = Argument::key("destination");
const SOURCES: Argument = several(Argument {
    key_spec_index: Some(1),
    ..Argument::key("source")
});
const ITEM: Argument = Argument::new("item", "string");
const ITEMS: Argument = several(ITEM);
const INCREMENTS: Argument = several(Argument::block("items", &[ITEM, integer("increment")]));
const CURSOR: Argument = integer("iterator");
const CHUNK: Argument = Argument::new("data", "string");
const CAPACITY: Argument = integer("capacity").after("CAPACITY").optional();
const EXPANSION: Argument = integer("expansion").after("EXPANSION").optional();
const NOCREATE: Argument = Argument::word("nocreate", "NOCREATE").optional();

const fn integer(name: &'static str) -> Argument {
    Argument::new(name, "integer")
}

const fn double(name: &'static str) -> Argument {
    Argument::new(name, "double")
}

const fn several(argument: Argument) -> Argument {
    argument.flagged(&["multiple"])
}

/// The properties that the commands of one kind of sketch have in common.
struct Family {
    categories: Categories,
    group: &'static str,
}

impl Family {
    /// Returns all of a command's description but its name, arity and handler.
    const fn command(
        &self,
        kind: CommandSpec,
        summary: &'static str,
        complexity: &'static str,
        arguments: &'static [Argument],
    ) -> CommandSpec {
        CommandSpec {
            categories: self.categories,
            docs: Docs {
                summary,
                since: "8.0.0",
                group: self.group,
                complexity,
                arguments,
                ..Docs::NEW
            },
            ..kind
        }
    }
}

const CONSTANT: &str = "O(1)";
const BY_CHUNK: &str = "O(N), N being the size of the chunk";
