//! The commands by name, with the default settings.

use coterie_types::command::Handler;

use crate::{bloom, count_min, cuckoo, t_digest, top_k};

const BLOOM: bloom::Settings = bloom::Settings {
    error_rate: 0.01,
    capacity: 100,
    expansion: 2,
};
const CUCKOO: cuckoo::Settings = cuckoo::Settings {
    capacity: 1024,
    bucket_size: 2,
    max_iterations: 20,
    expansion: 1,
    max_tables: 32,
};

pub fn named(name: &str) -> Handler {
    match name {
        "BF.ADD" => |call| bloom::commands::add(call, &|| BLOOM),
        "BF.CARD" => bloom::commands::card,
        "BF.DEBUG" => bloom::commands::debug,
        "BF.EXISTS" => bloom::commands::exists,
        "BF.INFO" => bloom::commands::info,
        "BF.INSERT" => |call| bloom::commands::insert(call, &|| BLOOM),
        "BF.LOADCHUNK" => bloom::commands::loadchunk,
        "BF.MADD" => |call| bloom::commands::madd(call, &|| BLOOM),
        "BF.MEXISTS" => bloom::commands::mexists,
        "BF.RESERVE" => |call| bloom::commands::reserve(call, &|| BLOOM),
        "BF.SCANDUMP" => bloom::commands::scandump,
        "CF.ADD" => |call| cuckoo::commands::add(call, CUCKOO),
        "CF.ADDNX" => |call| cuckoo::commands::addnx(call, CUCKOO),
        "CF.COMPACT" => cuckoo::commands::compact,
        "CF.COUNT" => cuckoo::commands::count,
        "CF.DEBUG" => cuckoo::commands::debug,
        "CF.DEL" => cuckoo::commands::del,
        "CF.EXISTS" => cuckoo::commands::exists,
        "CF.INFO" => cuckoo::commands::info,
        "CF.INSERT" => |call| cuckoo::commands::insert(call, CUCKOO),
        "CF.INSERTNX" => |call| cuckoo::commands::insertnx(call, CUCKOO),
        "CF.LOADCHUNK" => cuckoo::commands::loadchunk,
        "CF.MEXISTS" => cuckoo::commands::mexists,
        "CF.RESERVE" => |call| cuckoo::commands::reserve(call, CUCKOO),
        "CF.SCANDUMP" => cuckoo::commands::scandump,
        "CMS.INCRBY" => |call| count_min::commands::incrby(call, &|| false),
        "CMS.INFO" => |call| count_min::commands::info(call, &|| false),
        "CMS.INITBYDIM" => count_min::commands::initbydim,
        "CMS.INITBYPROB" => count_min::commands::initbyprob,
        "CMS.MERGE" => count_min::commands::merge,
        "CMS.QUERY" => count_min::commands::query,
        "TOPK.ADD" => top_k::commands::add,
        "TOPK.COUNT" => top_k::commands::count,
        "TOPK.INCRBY" => top_k::commands::incrby,
        "TOPK.INFO" => top_k::commands::info,
        "TOPK.LIST" => top_k::commands::list,
        "TOPK.QUERY" => top_k::commands::query,
        "TOPK.RESERVE" => top_k::commands::reserve,
        "TDIGEST.ADD" => t_digest::commands::add,
        "TDIGEST.BYRANK" => t_digest::commands::byrank,
        "TDIGEST.BYREVRANK" => t_digest::commands::byrevrank,
        "TDIGEST.CDF" => t_digest::commands::cdf,
        "TDIGEST.CREATE" => t_digest::commands::create,
        "TDIGEST.INFO" => t_digest::commands::info,
        "TDIGEST.MAX" => t_digest::commands::max,
        "TDIGEST.MERGE" => t_digest::commands::merge,
        "TDIGEST.MIN" => t_digest::commands::min,
        "TDIGEST.QUANTILE" => t_digest::commands::quantile,
        "TDIGEST.RANK" => t_digest::commands::rank,
        "TDIGEST.RESET" => t_digest::commands::reset,
        "TDIGEST.REVRANK" => t_digest::commands::revrank,
        "TDIGEST.TRIMMED_MEAN" => t_digest::commands::trimmed_mean,
        _ => panic!("no command {name}"),
    }
}
