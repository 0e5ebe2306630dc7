//! Command tables of probabilistic data types.

pub mod bloom;
pub mod count_min;
pub mod cuckoo;
pub mod t_digest;
pub mod top_k;

pub use coterie_sketches::TYPES;

use coterie_executor::spec::{Argument, block, integer, key, string, word};

const DESTINATION: Argument = key("destination");
const SOURCES: Argument = key("source").of_key_spec(1).multiple();
const ITEM: Argument = string("item");
const ITEMS: Argument = ITEM.multiple();
const INCREMENTS: Argument = block("items", &[ITEM, integer("increment")]).multiple();
const CURSOR: Argument = integer("iterator");
const CHUNK: Argument = string("data");
const CAPACITY: Argument = integer("capacity").after("CAPACITY").optional();
const EXPANSION: Argument = integer("expansion").after("EXPANSION").optional();
const NOCREATE: Argument = word("nocreate", "NOCREATE").optional();

const BY_CHUNK: &str = "O(N), N being the size of the chunk";
