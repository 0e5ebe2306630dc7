//! Table of the search commands.

use coterie_indexes::indexes::manage::{self, IfDone};
use coterie_indexes::indexes::{
    cluster, cursors, info, legacy, lexicon, profile, query, settings, temporary,
};
use coterie_modules::modules::host;
use coterie_search::suggestions::commands as suggestions;

use crate::commands::help::help;
use crate::executor::spec::{
    Argument, Audit, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Locks,
    Secrets,
};
use crate::executor::{Call, CommandError, CommandResult, Control, Deferred};
use crate::redis_replication::inbound;

type Read = fn(&mut Control<'_, '_>) -> Result<Deferred, CommandError>;
type Change = fn(&mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError>;

const INDEX: Argument = Argument::new("index", "string");
const KEY: Argument = Argument::key("key");
const ALIAS: Argument = Argument::new("alias", "string");
const CURSOR: Argument = Argument::new("cursor", "integer");
const OPTIONS: Argument = Argument::new("option", "string").flagged(&["optional", "multiple"]);
const FIELDS: Argument = Argument::new("field", "string").flagged(&["multiple"]);
const WORDS: Argument = Argument::new("word", "string").flagged(&["multiple"]);
const DICTIONARY: Argument = Argument::new("dictionary", "string");
const STRING: Argument = Argument::new("string", "string");
const SCORE: Argument = Argument::new("score", "double");
const QUERY: &[Argument] = &[INDEX, Argument::new("query", "string"), OPTIONS];

const READS: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const GROWS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const READS_VALUES: Flags = Flags::READONLY.union(Flags::WHOLE_VALUES);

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

/// The name, the arity, the summary and the arguments of a command.
type Head = (&'static str, i32, &'static str, &'static [Argument]);

const fn command(head: Head, handler: Handler, flags: Flags) -> CommandSpec {
    let (name, arity, summary, arguments) = head;
    CommandSpec {
        name,
        arity,
        handler,
        flags,
        categories: Categories::SEARCH,
        docs: Docs {
            summary,
            since: "8.0.0",
            group: "search",
            arguments,
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    }
}

/// A command that reads the documents of all partitions.
const fn read(head: Head, handler: Read) -> CommandSpec {
    let mut spec = command(head, Handler::Deferred(handler), Flags::READONLY);
    spec.locks = Locks::All;
    spec.docs.complexity = "O(N) where N is the number of documents that it examines.";
    spec
}

/// A command that any node answers by itself.
const fn local(head: Head, handler: fn(&mut Control<'_, '_>) -> CommandResult) -> CommandSpec {
    command(head, Handler::Control(handler), Flags::READONLY)
}

/// The same for one that may have to query an index.
const fn load(head: Head, handler: Change) -> CommandSpec {
    command(head, Handler::Agreed(handler), Flags::READONLY)
}

/// A command that changes the catalog.
const fn change(head: Head, handler: Change) -> CommandSpec {
    command(
        head,
        Handler::Agreed(handler),
        Flags::WRITE.union(Flags::NOSCRIPT),
    )
}

/// The same for one after which an index is built.
const fn build(head: Head, handler: Change) -> CommandSpec {
    let mut spec = change(head, handler);
    spec.flags = spec.flags.union(Flags::DENYOOM);
    spec
}

/// The same for one that can delete documents.
const fn remove(head: Head, handler: Change) -> CommandSpec {
    let mut spec = change(head, handler);
    spec.categories = spec.categories.union(Categories::DANGEROUS);
    spec.audited(Audit::Flush)
}

const fn container(
    name: &'static str,
    summary: &'static str,
    parts: &'static [CommandSpec],
) -> CommandSpec {
    let mut spec = command((name, -2, summary, &[]), Handler::Container, Flags::empty());
    spec.subcommands = parts;
    spec
}

/// A command on the suggestions in a key.
const fn on_suggestions(
    head: Head,
    handler: fn(&mut Call<'_, '_>) -> CommandResult,
    flags: Flags,
) -> CommandSpec {
    const CHANGES: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);
    let mut spec = command(head, Handler::Data(handler), flags);
    spec.keys = Keys::FIRST;
    spec.key_specs = match flags.contains(Flags::WRITE) {
        true => const { &[KeySpec::first(CHANGES)] },
        false => const { &[KeySpec::first(READS)] },
    };
    spec
}

#[rustfmt::skip]
pub static COMMANDS: &[CommandSpec] = &[
    read(("ft.search", -3, "Returns the documents that match a query.", QUERY), query::search),
    read(("ft.aggregate", -3, "Groups, transforms and sorts the documents that match a query.", QUERY), query::aggregate),
    read(("ft.hybrid", -3, "Combines the rankings of a text query and a vector query.", &[INDEX, OPTIONS]), query::hybrid),
    read(("ft.tagvals", 3, "Returns the distinct values of a tag field.", &[INDEX, Argument::new("field", "string")]), query::tag_values),
    read(("ft.info", 2, "Returns the definition and the statistics of an index.", &[INDEX]), query::describe),
    local(("ft.explain", -3, "Returns how a query is parsed.", QUERY), query::explain),
    local(("ft.explaincli", -3, "Returns how a query is parsed, line by line.", QUERY), query::explain_in_lines),
    CommandSpec {
        categories: Categories::SEARCH.union(Categories::ADMIN),
        ..local(("ft._list", 1, "Returns the names of the indexes in the selected database.", &[]), info::list)
    },
    build(("ft.create", -5, "Creates an index over hashes or JSON documents.", &[INDEX, OPTIONS, FIELDS.after("SCHEMA")]), |it| manage::create(it, IfDone::Fail)),
    build(("ft.alter", -5, "Adds fields to an index.", &[INDEX, Argument::word("schema", "SCHEMA"), FIELDS.after("ADD")]), |it| manage::alter(it, IfDone::Fail)),
    remove(("ft.dropindex", -2, "Drops an index, and with DD its documents.", &[INDEX, Argument::word("dd", "DD").optional()]), |it| manage::drop_index(it, IfDone::Fail)),
    remove(("ft.drop", -2, "Drops an index, and without KEEPDOCS its documents.", &[INDEX, Argument::word("keepdocs", "KEEPDOCS").optional()]), |it| manage::drop_with_documents(it, IfDone::Fail)),
    change(("ft.aliasadd", 3, "Gives an index another name.", &[ALIAS, INDEX]), |it| manage::add_alias(it, IfDone::Fail)),
    change(("ft.aliasupdate", 3, "Points an alias to an index.", &[ALIAS, INDEX]), manage::update_alias),
    change(("ft.aliasdel", 2, "Removes an alias.", &[ALIAS]), |it| manage::delete_alias(it, IfDone::Fail)),
    local(("ft.aliaslist", 2, "Returns the aliases of an index.", &[INDEX]), manage::list_aliases),
    build(("ft._createifnx", -5, "Creates an index unless it exists.", &[INDEX, OPTIONS]), |it| manage::create(it, IfDone::Ignore)),
    build(("ft._alterifnx", -5, "Adds the fields that an index lacks.", &[INDEX, OPTIONS]), |it| manage::alter(it, IfDone::Ignore)),
    remove(("ft._dropindexifx", -2, "Drops an index if it exists.", &[INDEX, OPTIONS]), |it| manage::drop_index(it, IfDone::Ignore)),
    remove(("ft._dropifx", -2, "Drops an index and its documents if it exists.", &[INDEX, OPTIONS]), |it| manage::drop_with_documents(it, IfDone::Ignore)),
    change(("ft._aliasaddifnx", 3, "Adds an alias unless it exists.", &[ALIAS, INDEX]), |it| manage::add_alias(it, IfDone::Ignore)),
    change(("ft._aliasdelifx", 2, "Removes an alias if it exists.", &[ALIAS]), |it| manage::delete_alias(it, IfDone::Ignore)),
    container("ft.cursor", "Commands about the cursors of aggregations.", CURSOR_PARTS),
    container("ft.config", "Commands about the settings of search.", CONFIG_PARTS),
    CommandSpec {
        keys: Keys::SECOND,
        key_specs: &[KeySpec::range(READS, 2, 0, 1)],
        ..command(("ft.get", 3, "Returns a hash of an index.", &[INDEX, KEY]), Handler::Data(legacy::get), READS_VALUES)
    },
    CommandSpec {
        keys: Keys::Range { first: 2, last: -1, step: 1 },
        key_specs: &[KeySpec::range(READS, 2, -1, 1)],
        ..command(("ft.mget", -3, "Returns hashes of an index.", &[INDEX, KEY.flagged(&["multiple"])]), Handler::Data(legacy::get_many), READS_VALUES)
    },
    CommandSpec {
        keys: Keys::SECOND,
        key_specs: &[KeySpec::range(KeyFlags::RM.union(KeyFlags::DELETE), 2, 0, 1)],
        ..command(("ft.del", -3, "Deletes a document of an index.", &[INDEX, KEY, Argument::word("dd", "DD").optional()]), Handler::Data(legacy::delete), Flags::WRITE)
    },
    CommandSpec {
        keys: Keys::SECOND,
        key_specs: &[KeySpec::range(KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE), 2, 0, 1)],
        ..command(("ft.add", -5, "Writes a hash of an index.", &[INDEX, KEY, SCORE, OPTIONS, FIELDS.after("FIELDS")]), Handler::Data(legacy::add), GROWS.union(Flags::WHOLE_VALUES))
    },
    change(("ft.synupdate", -4, "Adds words to a group of synonyms.", &[INDEX, Argument::new("group", "string"), Argument::word("skipinitialscan", "SKIPINITIALSCAN").optional(), WORDS]), lexicon::add_synonyms),
    local(("ft.syndump", 2, "Returns the synonyms of an index, each with its groups.", &[INDEX]), lexicon::dump_synonyms),
    read(("ft.spellcheck", -3, "Suggests corrections for the words of a query that an index lacks.", QUERY), query::check_spelling),
    change(("ft.dictadd", -3, "Adds words to a spelling dictionary.", &[DICTIONARY, WORDS]), lexicon::add_words),
    change(("ft.dictdel", -3, "Removes words from a spelling dictionary.", &[DICTIONARY, WORDS]), lexicon::delete_words),
    local(("ft.dictdump", 2, "Returns the words of a spelling dictionary.", &[DICTIONARY]), lexicon::dump_words),
    on_suggestions(("ft.sugadd", -4, "Adds a suggestion for autocompletion.", &[KEY, STRING, SCORE, Argument::word("incr", "INCR").optional(), Argument::new("payload", "string").after("PAYLOAD").optional()]), |it| host::run(it, suggestions::add), GROWS),
    on_suggestions(("ft.sugget", -3, "Returns the best suggestions for a prefix.", &[KEY, Argument::new("prefix", "string"), OPTIONS]), |it| host::run(it, suggestions::get), Flags::READONLY),
    on_suggestions(("ft.sugdel", 3, "Removes a suggestion.", &[KEY, STRING]), |it| host::run(it, suggestions::delete), Flags::WRITE),
    on_suggestions(("ft.suglen", 2, "Counts the suggestions in a key.", &[KEY]), |it| host::run(it, suggestions::count), Flags::READONLY),
    read(("ft.profile", -5, "Runs a query, and returns the times of its parts.", &[INDEX, Argument::new("command", "string"), Argument::word("limited", "LIMITED").optional(), Argument::new("query", "string").after("QUERY"), OPTIONS]), profile::profile),
    command(
        (inbound::indexes::ADOPT, -2, "Creates an index that a replication source has described.", &[]),
        Handler::Agreed(manage::adopt),
        Flags::WRITE.union(Flags::INTERNAL).union(Flags::NOSCRIPT),
    ),
    command(
        (temporary::ACTIVITY, 1, "Tells another node how much the temporary indexes were used here.", &[]),
        Handler::Control(temporary::report),
        Flags::INTERNAL.union(Flags::NOSCRIPT).union(Flags::SKIP_MONITOR).union(Flags::SKIP_SLOWLOG),
    ),
    command(
        (cluster::SHARE, -4, "Answers another node's query for some partitions.", &[]),
        Handler::Deferred(cluster::share),
        Flags::READONLY.union(Flags::INTERNAL).union(Flags::NOSCRIPT).union(Flags::SKIP_MONITOR).union(Flags::SKIP_SLOWLOG),
    ),
];

#[rustfmt::skip]
const CURSOR_PARTS: &[CommandSpec] = &[
    load(("ft.cursor|read", -4, "Returns the next rows of an aggregation.", &[INDEX, CURSOR, Argument::new("count", "integer").after("COUNT").optional()]), cursors::read),
    local(("ft.cursor|del", 4, "Closes a cursor.", &[INDEX, CURSOR]), cursors::delete),
    command(("ft.cursor|help", 2, "Lists the subcommands.", &[]), Handler::Control(cursor_help), Flags::empty()),
];

#[rustfmt::skip]
const CONFIG_PARTS: &[CommandSpec] = &[
    CommandSpec {
        secrets: Secrets::None,
        ..command(("ft.config|get", 3, "Returns settings of search.", &[Argument::new("name", "pattern")]), Handler::Control(settings::get), ADMIN)
    },
    CommandSpec {
        secrets: Secrets::None,
        audit: Some(Audit::Settings),
        ..command(("ft.config|set", 4, "Changes a setting of search.", &[Argument::new("name", "string"), Argument::new("value", "string")]), Handler::Agreed(settings::set), ADMIN)
    },
    command(("ft.config|help", 2, "Lists the subcommands.", &[]), Handler::Control(config_help), Flags::empty()),
];

const ADMIN: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);

fn cursor_help(call: &mut Control<'_, '_>) -> CommandResult {
    help(call.reply, "FT.CURSOR", CURSOR_HELP);
    Ok(())
}

fn config_help(call: &mut Control<'_, '_>) -> CommandResult {
    help(call.reply, "FT.CONFIG", CONFIG_HELP);
    Ok(())
}
