//! Lists the families of commands, and registers them with the executor.

use coterie_executor::spec::CommandSpec;
use coterie_executor::table::Registry;
use coterie_protocol::Request;
use coterie_store::Entry;

use crate::{
    acl, bitmaps, client, cluster, command, config, connection, coterie, debug, dump, expiry,
    functions, geo, hashes, hot_keys, hyperloglog, info, items, keys, latency, lists, memory,
    modules, object, psync, pubsub, region, region_link, replicaof, scan, scripts, sentinel,
    server, sets, slowlog, sort, sorted_sets, streams, strings, transactions, wait, watch,
};

/// Command tables of all families.
static FAMILIES: &[&[CommandSpec]] = &[
    acl::COMMANDS,
    bitmaps::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    command::COMMANDS,
    config::COMMANDS,
    connection::COMMANDS,
    coterie::COMMANDS,
    debug::COMMANDS,
    dump::COMMANDS,
    expiry::COMMANDS,
    region_link::COMMANDS,
    region::COMMANDS,
    replicaof::COMMANDS,
    psync::COMMANDS,
    functions::COMMANDS,
    geo::COMMANDS,
    hashes::COMMANDS,
    hashes::EXPIRY_COMMANDS,
    hot_keys::COMMANDS,
    hyperloglog::COMMANDS,
    info::COMMANDS,
    items::COMMANDS,
    #[cfg(feature = "json")]
    crate::json::COMMANDS,
    keys::COMMANDS,
    latency::COMMANDS,
    lists::COMMANDS,
    lists::BLOCKING_COMMANDS,
    memory::COMMANDS,
    modules::COMMANDS,
    object::COMMANDS,
    pubsub::COMMANDS,
    scan::COMMANDS,
    scripts::COMMANDS,
    #[cfg(feature = "search")]
    crate::search::COMMANDS,
    sentinel::COMMANDS,
    server::COMMANDS,
    sets::COMMANDS,
    sets::EXPIRY_COMMANDS,
    slowlog::COMMANDS,
    slowlog::command_log::COMMANDS,
    sort::COMMANDS,
    sorted_sets::ALGEBRA_COMMANDS,
    sorted_sets::BLOCKING_COMMANDS,
    sorted_sets::MEMBER_COMMANDS,
    sorted_sets::RANGE_COMMANDS,
    streams::COMMANDS,
    streams::GROUP_COMMANDS,
    streams::UPKEEP_COMMANDS,
    strings::COMMANDS,
    strings::CONDITIONAL_COMMANDS,
    strings::SIBLING_COMMANDS,
    transactions::COMMANDS,
    wait::COMMANDS,
    watch::COMMANDS,
    coterie_modules::arrays::COMMANDS,
    #[cfg(feature = "time-series")]
    coterie_modules::series::COMMANDS,
    #[cfg(feature = "sketches")]
    coterie_modules::sketches::bloom::COMMANDS,
    #[cfg(feature = "sketches")]
    coterie_modules::sketches::count_min::COMMANDS,
    #[cfg(feature = "sketches")]
    coterie_modules::sketches::cuckoo::COMMANDS,
    #[cfg(feature = "sketches")]
    coterie_modules::sketches::t_digest::COMMANDS,
    #[cfg(feature = "sketches")]
    coterie_modules::sketches::top_k::COMMANDS,
    #[cfg(feature = "vector-sets")]
    coterie_modules::vector_sets::COMMANDS,
];

fn has_reply(request: Request<'_>, key: &[u8], entry: Option<&Entry>, now_ms: u64) -> bool {
    #[cfg(feature = "time-series")]
    if coterie_modules::series::blocking::is_read(request) {
        return coterie_modules::series::blocking::has_reply(request, entry);
    }
    streams::has_reply(request, key, entry, now_ms)
}

/// Makes the commands known to the executor, unless they are already.
pub fn register() {
    crate::module_values::register_types();
    Registry {
        families: FAMILIES,
        stream_has_reply: has_reply,
        fit_reads: streams::fit_reads,
        elements_awaited: lists::elements_awaited,
        lcs: strings::compare_replies,
        split_batch: items::split_batch,
    }
    .install();
}
