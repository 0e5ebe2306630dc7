//! Table of the search commands.

use coterie_executor::spec::{
    Argument, Audit, Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Locks,
    Secrets, command, container, double, integer, pattern, string, word,
};
use coterie_executor::{CommandResult, Control};
use coterie_feeds::redis_replication::inbound;
use coterie_indexes::manage::{self, IfDone};
use coterie_indexes::{
    cluster, cursors, info, legacy, lexicon, profile, query, settings, temporary,
};
use coterie_modules::host;
use coterie_search::suggestions::commands as suggestions;

use crate::help::help;

const INDEX: Argument = string("index");
const ALIAS: Argument = string("alias");
const CURSOR: Argument = integer("cursor");
const OPTIONS: Argument = string("option").zero_or_more();
const FIELDS: Argument = string("field").multiple();
const WORDS: Argument = string("word").multiple();
const DICTIONARY: Argument = string("dictionary");
const STRING: Argument = string("string");
const SCORE: Argument = double("score");
const QUERY: &[Argument] = &[INDEX, string("query"), OPTIONS];

const CURSOR_HELP: &[&str] = &[
    "READ <index> <cursor> [COUNT <count>]",
    "    Return the next rows of an aggregation, and the cursor or 0 at the end.",
    "DEL <index> <cursor>",
    "    Close a cursor.",
];
const CONFIG_HELP: &[&str] = &[
    "GET <pattern>",
    "    Return the settings of search whose former names match a pattern.",
    "SET <name> <value>",
    "    Change one, as CONFIG SET does.",
];

/// Common properties of the search commands.
const SEARCH: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::SEARCH])
    .group("search")
    .since("8.0.0");

/// A command that reads the documents of all partitions.
const READS_ALL: CommandSpec = SEARCH
    .flags(&[Flags::READONLY])
    .locks(Locks::All)
    .complexity("O(N) where N is the number of documents that it examines.");

/// A command that changes the catalog.
const CHANGE: CommandSpec = SEARCH.flags(&[Flags::WRITE, Flags::NOSCRIPT]);

/// A command that changes the catalog, and can delete documents.
const REMOVE: CommandSpec = CHANGE
    .categories(&[Categories::DANGEROUS])
    .audited(Audit::Flush);

pub static COMMANDS: &[CommandSpec] = &[
    command("ft.search", -3, READS_ALL)
        .handler(Handler::Deferred(query::search))
        .summary("Returns the documents that match a query.")
        .arguments(QUERY),
    command("ft.aggregate", -3, READS_ALL)
        .handler(Handler::Deferred(query::aggregate))
        .summary("Groups, transforms and sorts the documents that match a query.")
        .arguments(QUERY),
    command("ft.hybrid", -3, READS_ALL)
        .handler(Handler::Deferred(query::hybrid))
        .summary("Combines the rankings of a text query and a vector query.")
        .arguments(&[INDEX, OPTIONS]),
    command("ft.tagvals", 3, READS_ALL)
        .handler(Handler::Deferred(query::tag_values))
        .summary("Returns the distinct values of a tag field.")
        .arguments(&[INDEX, string("field")]),
    command("ft.info", 2, READS_ALL)
        .handler(Handler::Deferred(query::describe))
        .summary("Returns the definition and the statistics of an index.")
        .arguments(&[INDEX]),
    command("ft.explain", -3, SEARCH)
        .handler(Handler::Control(query::explain))
        .summary("Returns how a query is parsed.")
        .flags(&[Flags::READONLY])
        .arguments(QUERY),
    command("ft.explaincli", -3, SEARCH)
        .handler(Handler::Control(query::explain_in_lines))
        .summary("Returns how a query is parsed, line by line.")
        .flags(&[Flags::READONLY])
        .arguments(QUERY),
    command("ft._list", 1, SEARCH)
        .describing_server()
        .handler(Handler::Control(info::list))
        .summary("Returns the names of the indexes in the selected database.")
        .flags(&[Flags::READONLY])
        .categories(&[Categories::ADMIN]),
    command("ft.create", -5, CHANGE)
        .handler(Handler::Agreed(|it| manage::create(it, IfDone::Fail)))
        .summary("Creates an index over hashes or JSON documents.")
        .flags(&[Flags::DENYOOM])
        .arguments(&[INDEX, OPTIONS, FIELDS.after("SCHEMA")]),
    command("ft.alter", -5, CHANGE)
        .handler(Handler::Agreed(|it| manage::alter(it, IfDone::Fail)))
        .summary("Adds fields to an index.")
        .flags(&[Flags::DENYOOM])
        .arguments(&[INDEX, word("schema", "SCHEMA"), FIELDS.after("ADD")]),
    command("ft.dropindex", -2, REMOVE)
        .handler(Handler::Agreed(|it| manage::drop_index(it, IfDone::Fail)))
        .summary("Drops an index, and with DD its documents.")
        .arguments(&[INDEX, word("dd", "DD").optional()]),
    command("ft.drop", -2, REMOVE)
        .handler(Handler::Agreed(|it| {
            manage::drop_with_documents(it, IfDone::Fail)
        }))
        .summary("Drops an index, and without KEEPDOCS its documents.")
        .arguments(&[INDEX, word("keepdocs", "KEEPDOCS").optional()]),
    command("ft.aliasadd", 3, CHANGE)
        .handler(Handler::Agreed(|it| manage::add_alias(it, IfDone::Fail)))
        .summary("Gives an index another name.")
        .arguments(&[ALIAS, INDEX]),
    command("ft.aliasupdate", 3, CHANGE)
        .handler(Handler::Agreed(manage::update_alias))
        .summary("Points an alias to an index.")
        .arguments(&[ALIAS, INDEX]),
    command("ft.aliasdel", 2, CHANGE)
        .handler(Handler::Agreed(|it| manage::delete_alias(it, IfDone::Fail)))
        .summary("Removes an alias.")
        .arguments(&[ALIAS]),
    command("ft.aliaslist", 2, SEARCH)
        .handler(Handler::Control(manage::list_aliases))
        .summary("Returns the aliases of an index.")
        .flags(&[Flags::READONLY])
        .arguments(&[INDEX]),
    command("ft._createifnx", -5, CHANGE)
        .handler(Handler::Agreed(|it| manage::create(it, IfDone::Ignore)))
        .summary("Creates an index unless it exists.")
        .flags(&[Flags::DENYOOM])
        .arguments(&[INDEX, OPTIONS]),
    command("ft._alterifnx", -5, CHANGE)
        .handler(Handler::Agreed(|it| manage::alter(it, IfDone::Ignore)))
        .summary("Adds the fields that an index lacks.")
        .flags(&[Flags::DENYOOM])
        .arguments(&[INDEX, OPTIONS]),
    command("ft._dropindexifx", -2, REMOVE)
        .handler(Handler::Agreed(|it| manage::drop_index(it, IfDone::Ignore)))
        .summary("Drops an index if it exists.")
        .arguments(&[INDEX, OPTIONS]),
    command("ft._dropifx", -2, REMOVE)
        .handler(Handler::Agreed(|it| {
            manage::drop_with_documents(it, IfDone::Ignore)
        }))
        .summary("Drops an index and its documents if it exists.")
        .arguments(&[INDEX, OPTIONS]),
    command("ft._aliasaddifnx", 3, CHANGE)
        .handler(Handler::Agreed(|it| manage::add_alias(it, IfDone::Ignore)))
        .summary("Adds an alias unless it exists.")
        .arguments(&[ALIAS, INDEX]),
    command("ft._aliasdelifx", 2, CHANGE)
        .handler(Handler::Agreed(|it| {
            manage::delete_alias(it, IfDone::Ignore)
        }))
        .summary("Removes an alias if it exists.")
        .arguments(&[ALIAS]),
    container("ft.cursor", SEARCH)
        .with_side_effects()
        .summary("Commands about the cursors of aggregations.")
        .categories(&[Categories::SEARCH])
        .complexity("O(1)")
        .subcommands(CURSOR_PARTS),
    container("ft.config", SEARCH)
        .with_side_effects()
        .summary("Commands about the settings of search.")
        .categories(&[Categories::SEARCH])
        .complexity("O(1)")
        .subcommands(CONFIG_PARTS),
    command("ft.get", 3, SEARCH)
        .handler(Handler::Data(legacy::get))
        .summary("Returns a hash of an index.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::at(KeyFlags::READS, 2)])
        .arguments(&[INDEX, KEY]),
    command("ft.mget", -3, SEARCH)
        .handler(Handler::Data(legacy::get_many))
        .summary("Returns hashes of an index.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::rest(KeyFlags::READS, 2)])
        .arguments(&[INDEX, KEYS]),
    command("ft.del", -3, SEARCH)
        .handler(Handler::Data(legacy::delete))
        .summary("Deletes a document of an index.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::at(KeyFlags::RM.union(KeyFlags::DELETE), 2)])
        .arguments(&[INDEX, KEY, word("dd", "DD").optional()]),
    command("ft.add", -5, SEARCH)
        .handler(Handler::Data(legacy::add))
        .summary("Writes a hash of an index.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::at(KeyFlags::EXCHANGES, 2)])
        .arguments(&[INDEX, KEY, SCORE, OPTIONS, FIELDS.after("FIELDS")]),
    command("ft.synupdate", -4, CHANGE)
        .handler(Handler::Agreed(lexicon::add_synonyms))
        .summary("Adds words to a group of synonyms.")
        .arguments(&[
            INDEX,
            string("group"),
            word("skipinitialscan", "SKIPINITIALSCAN").optional(),
            WORDS,
        ]),
    command("ft.syndump", 2, SEARCH)
        .handler(Handler::Control(lexicon::dump_synonyms))
        .summary("Returns the synonyms of an index, each with its groups.")
        .flags(&[Flags::READONLY])
        .arguments(&[INDEX]),
    command("ft.spellcheck", -3, READS_ALL)
        .handler(Handler::Deferred(query::check_spelling))
        .summary("Suggests corrections for the words of a query that an index lacks.")
        .arguments(QUERY),
    command("ft.dictadd", -3, CHANGE)
        .handler(Handler::Agreed(lexicon::add_words))
        .summary("Adds words to a spelling dictionary.")
        .arguments(&[DICTIONARY, WORDS]),
    command("ft.dictdel", -3, CHANGE)
        .handler(Handler::Agreed(lexicon::delete_words))
        .summary("Removes words from a spelling dictionary.")
        .arguments(&[DICTIONARY, WORDS]),
    command("ft.dictdump", 2, SEARCH)
        .handler(Handler::Control(lexicon::dump_words))
        .summary("Returns the words of a spelling dictionary.")
        .flags(&[Flags::READONLY])
        .arguments(&[DICTIONARY]),
    command("ft.sugadd", -4, SEARCH)
        .handler(Handler::Data(|it| host::run(it, suggestions::add)))
        .summary("Adds a suggestion for autocompletion.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[
            KEY,
            STRING,
            SCORE,
            word("incr", "INCR").optional(),
            string("payload").after("PAYLOAD").optional(),
        ]),
    command("ft.sugget", -3, SEARCH)
        .handler(Handler::Data(|it| host::run(it, suggestions::get)))
        .summary("Returns the best suggestions for a prefix.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY, string("prefix"), OPTIONS]),
    command("ft.sugdel", 3, SEARCH)
        .handler(Handler::Data(|it| host::run(it, suggestions::delete)))
        .summary("Removes a suggestion.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, STRING]),
    command("ft.suglen", 2, SEARCH)
        .handler(Handler::Data(|it| host::run(it, suggestions::count)))
        .summary("Counts the suggestions in a key.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("ft.profile", -5, READS_ALL)
        .handler(Handler::Deferred(profile::profile))
        .summary("Runs a query, and returns the times of its parts.")
        .arguments(&[
            INDEX,
            string("command"),
            word("limited", "LIMITED").optional(),
            string("query").after("QUERY"),
            OPTIONS,
        ]),
    command(inbound::indexes::ADOPT, -2, SEARCH)
        .handler(Handler::Agreed(manage::adopt))
        .summary("Creates an index that a replication source has described.")
        .flags(&[Flags::WRITE, Flags::NOSCRIPT, Flags::INTERNAL]),
    command(temporary::ACTIVITY, 1, SEARCH)
        .handler(Handler::Control(temporary::report))
        .summary("Tells another node how much the temporary indexes were used here.")
        .flags(&[Flags::NOSCRIPT, Flags::UNLOGGED, Flags::INTERNAL]),
    command(cluster::SHARE, -4, SEARCH)
        .handler(Handler::Deferred(cluster::share))
        .summary("Answers another node's query for some partitions.")
        .flags(&[
            Flags::READONLY,
            Flags::NOSCRIPT,
            Flags::UNLOGGED,
            Flags::INTERNAL,
        ]),
];

const CURSOR_PARTS: &[CommandSpec] = &[
    command("ft.cursor|read", -4, SEARCH)
        .with_side_effects()
        .handler(Handler::Agreed(cursors::read))
        .summary("Returns the next rows of an aggregation.")
        .flags(&[Flags::READONLY])
        .arguments(&[INDEX, CURSOR, integer("count").after("COUNT").optional()]),
    command("ft.cursor|del", 4, SEARCH)
        .with_side_effects()
        .handler(Handler::Control(cursors::delete))
        .summary("Closes a cursor.")
        .flags(&[Flags::READONLY])
        .arguments(&[INDEX, CURSOR]),
    command("ft.cursor|help", 2, SEARCH)
        .with_side_effects()
        .describing_server()
        .handler(Handler::Control(cursor_help))
        .summary("Lists the subcommands."),
];

const CONFIG_PARTS: &[CommandSpec] = &[
    command("ft.config|get", 3, SEARCH)
        .with_side_effects()
        .handler(Handler::Control(settings::get))
        .summary("Returns settings of search.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT])
        .secrets(Secrets::None)
        .arguments(&[pattern("name")]),
    command("ft.config|set", 4, SEARCH)
        .with_side_effects()
        .handler(Handler::Agreed(settings::set))
        .summary("Changes a setting of search.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT])
        .audited(Audit::Settings)
        .secrets(Secrets::None)
        .arguments(&[string("name"), string("value")]),
    command("ft.config|help", 2, SEARCH)
        .with_side_effects()
        .describing_server()
        .handler(Handler::Control(config_help))
        .summary("Lists the subcommands."),
];

fn cursor_help(call: &mut Control<'_, '_>) -> CommandResult {
    help(call.reply, "FT.CURSOR", CURSOR_HELP);
    Ok(())
}

fn config_help(call: &mut Control<'_, '_>) -> CommandResult {
    help(call.reply, "FT.CONFIG", CONFIG_HELP);
    Ok(())
}
