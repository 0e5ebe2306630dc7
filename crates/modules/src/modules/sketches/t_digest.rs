//! Command table of t-digests.

use coterie_sketches::t_digest::commands;

use super::{
    CONSTANT, CREATES, DESTINATION, Family, GROWS, KEY, MERGES, READS, READS_FAST, SOURCES, double,
    integer, several,
};
use crate::executor::spec::{Argument, Categories, CommandSpec, Handler};
use crate::executor::{Call, CommandResult};
use crate::modules::host::{run, run_on_keys};
use crate::store::effect::Effect;

const FAMILY: Family = Family {
    categories: Categories::TDIGEST,
    group: "tdigest",
};
const BY_CENTROIDS: &str = "O((C+N) log(C)), C being the compression and N the number of arguments";
const COMPRESSION: Argument = integer("compression").after("COMPRESSION").optional();
const VALUES: Argument = several(double("value"));
const RANKS: Argument = several(integer("rank"));

/// As in Redis, the destination loses its expiry.
fn merge(call: &mut Call<'_, '_>) -> CommandResult {
    run_on_keys(call, commands::merge)?;
    let key = call.request.arg(1);
    let entry = call.transaction.find(call.database, key);
    if entry.is_some_and(|it| it.expire_at().is_some()) {
        let effect = Effect::ExpireAt { key, at: None };
        call.transaction.apply(call.database, &effect);
    }
    Ok(())
}

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "tdigest.add",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::add)),
        ..FAMILY.command(
            GROWS,
            "Adds observations to a t-digest.",
            "O(log(C)) on average for each value, C being the compression",
            &[KEY, VALUES],
        )
    },
    CommandSpec {
        name: "tdigest.byrank",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::byrank)),
        ..FAMILY.command(
            READS_FAST,
            "Estimates the observations with these ranks, counted from the lowest.",
            BY_CENTROIDS,
            &[KEY, RANKS],
        )
    },
    CommandSpec {
        name: "tdigest.byrevrank",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::byrevrank)),
        ..FAMILY.command(
            READS_FAST,
            "Estimates the observations with these ranks, counted from the highest.",
            BY_CENTROIDS,
            &[KEY, RANKS],
        )
    },
    CommandSpec {
        name: "tdigest.cdf",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::cdf)),
        ..FAMILY.command(
            READS_FAST,
            "Estimates the fraction of observations below each value.",
            BY_CENTROIDS,
            &[KEY, VALUES],
        )
    },
    CommandSpec {
        name: "tdigest.create",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::create)),
        ..FAMILY.command(
            CREATES,
            "Creates an empty t-digest.",
            CONSTANT,
            &[KEY, COMPRESSION],
        )
    },
    CommandSpec {
        name: "tdigest.info",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::info)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the parameters and totals of a t-digest.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "tdigest.max",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::max)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the highest observation of a t-digest.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "tdigest.merge",
        arity: -4,
        handler: Handler::Data(merge),
        ..FAMILY.command(
            MERGES,
            "Adds the observations of t-digests to another.",
            "O(C log(C)) for each source, C being the compression",
            &[
                DESTINATION,
                integer("numkeys"),
                SOURCES,
                COMPRESSION,
                Argument::word("override", "OVERRIDE").optional(),
            ],
        )
    },
    CommandSpec {
        name: "tdigest.min",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::min)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the lowest observation of a t-digest.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "tdigest.quantile",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::quantile)),
        ..FAMILY.command(
            READS_FAST,
            "Estimates quantiles of the observations in a t-digest.",
            BY_CENTROIDS,
            &[KEY, several(double("quantile"))],
        )
    },
    CommandSpec {
        name: "tdigest.rank",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::rank)),
        ..FAMILY.command(
            READS_FAST,
            "Estimates the number of observations below each value.",
            BY_CENTROIDS,
            &[KEY, VALUES],
        )
    },
    CommandSpec {
        name: "tdigest.reset",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::reset)),
        ..FAMILY.command(
            CREATES,
            "Removes all observations from a t-digest.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "tdigest.revrank",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::revrank)),
        ..FAMILY.command(
            READS_FAST,
            "Estimates the number of observations above each value.",
            BY_CENTROIDS,
            &[KEY, VALUES],
        )
    },
    CommandSpec {
        name: "tdigest.trimmed_mean",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::trimmed_mean)),
        ..FAMILY.command(
            READS,
            "Estimates the mean of the observations between two quantiles.",
            BY_CENTROIDS,
            &[KEY, double("low_cut_quantile"), double("high_cut_quantile")],
        )
    },
];
