//! Command table of `SORT` and `SORT_RO`.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Locks, block,
    command, integer, key, one_of, pattern, word,
};

use super::{keys_of_sort, reads_other_keys, sort, sort_ro};

const COMPLEXITY: &str = "O(N log N) for N elements";

const NAMED: KeySpec = KeySpec::unknown(KeyFlags::READS)
    .noted("Keys that BY and GET name by element, which depend on the data.");
const STORED: KeySpec = KeySpec::unknown(KeyFlags::REPLACES)
    .noted("The key after STORE, which may be anywhere among the options.");

const SORTED: &[Argument] = &[
    KEY,
    pattern("pattern").after("BY").optional(),
    OFFSET_COUNT,
    pattern("pattern").after("GET").zero_or_more_with_token(),
    ORDER,
    word("sorting", "ALPHA").optional(),
];

const STORED_TOO: &[Argument] = &[
    KEY,
    pattern("pattern").after("BY").optional(),
    OFFSET_COUNT,
    pattern("pattern").after("GET").zero_or_more_with_token(),
    ORDER,
    word("sorting", "ALPHA").optional(),
    key("destination").of_key_spec(2).after("STORE").optional(),
];

const ORDER: Argument = one_of("order", &[word("asc", "ASC"), word("desc", "DESC")]).optional();
const OFFSET_COUNT: Argument = block("offset_count", &[integer("offset"), integer("count")])
    .after("LIMIT")
    .optional();

/// Common properties of `SORT` and `SORT_RO`.
const SORT: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::WHOLE_VALUES])
    .categories(&[
        Categories::DANGEROUS,
        Categories::SET,
        Categories::SORTED_SET,
        Categories::LIST,
    ])
    .locks(Locks::Asked(reads_other_keys))
    .group("generic")
    .complexity(COMPLEXITY);

/// `SORT` and `SORT_RO`.
pub static COMMANDS: &[CommandSpec] = &[
    command("sort", -2, SORT)
        .handler(Handler::Data(sort))
        .summary("Sorts the elements of a list, set or sorted set, and can store the result.")
        .flags(&[Flags::GROWS])
        .key_specs(&[KeySpec::first(KeyFlags::READS), NAMED, STORED])
        .positions(Keys::Found(keys_of_sort))
        .arguments(STORED_TOO),
    command("sort_ro", -2, SORT)
        .handler(Handler::Data(sort_ro))
        .summary("Sorts the elements of a list, set or sorted set.")
        .flags(&[Flags::READONLY, Flags::MOVABLEKEYS])
        .key_specs(&[KeySpec::first(KeyFlags::READS), NAMED])
        .positions(Keys::FIRST)
        .since("7.0.0")
        .arguments(SORTED),
];
