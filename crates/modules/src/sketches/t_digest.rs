//! Command table of t-digests.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Positions,
    command, double, integer, word,
};
use coterie_executor::{Call, CommandResult};
use coterie_sketches::t_digest::commands;
use coterie_store::effect::Effect;

use super::{DESTINATION, SOURCES};
use crate::host::{run, run_on_keys};

const BY_CENTROIDS: &str = "O((C+N) log(C)), C being the compression and N the number of arguments";
const COMPRESSION: Argument = integer("compression").after("COMPRESSION").optional();
const VALUES: Argument = double("value").multiple();
const RANKS: Argument = integer("rank").multiple();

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

/// Common properties of these commands.
const T_DIGEST: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::TDIGEST])
    .group("tdigest")
    .since("8.0.0");

pub static COMMANDS: &[CommandSpec] = &[
    command("tdigest.add", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::add)))
        .summary("Adds observations to a t-digest.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity("O(log(C)) on average for each value, C being the compression")
        .arguments(&[KEY, VALUES]),
    command("tdigest.byrank", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::byrank)))
        .summary("Estimates the observations with these ranks, counted from the lowest.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, RANKS]),
    command("tdigest.byrevrank", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::byrevrank)))
        .summary("Estimates the observations with these ranks, counted from the highest.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, RANKS]),
    command("tdigest.cdf", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::cdf)))
        .summary("Estimates the fraction of observations below each value.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, VALUES]),
    command("tdigest.create", -2, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::create)))
        .summary("Creates an empty t-digest.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, COMPRESSION]),
    command("tdigest.info", 2, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::info)))
        .summary("Returns the parameters and totals of a t-digest.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("tdigest.max", 2, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::max)))
        .summary("Returns the highest observation of a t-digest.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("tdigest.merge", -4, T_DIGEST)
        .handler(Handler::Data(merge))
        .summary("Adds the observations of t-digests to another.")
        .flags(&[Flags::GROWS])
        .key_specs(&[
            KeySpec::first(KeyFlags::UPDATES),
            KeySpec::counted(KeyFlags::READS, 2),
        ])
        .positions(Keys::Found(|request| {
            Positions::counted(request, 2).after(1)
        }))
        .complexity("O(C log(C)) for each source, C being the compression")
        .arguments(&[
            DESTINATION,
            integer("numkeys"),
            SOURCES,
            COMPRESSION,
            word("override", "OVERRIDE").optional(),
        ]),
    command("tdigest.min", 2, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::min)))
        .summary("Returns the lowest observation of a t-digest.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("tdigest.quantile", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::quantile)))
        .summary("Estimates quantiles of the observations in a t-digest.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, double("quantile").multiple()]),
    command("tdigest.rank", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::rank)))
        .summary("Estimates the number of observations below each value.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, VALUES]),
    command("tdigest.reset", 2, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::reset)))
        .summary("Removes all observations from a t-digest.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY]),
    command("tdigest.revrank", -3, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::revrank)))
        .summary("Estimates the number of observations above each value.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, VALUES]),
    command("tdigest.trimmed_mean", 4, T_DIGEST)
        .handler(Handler::Data(|call| run(call, commands::trimmed_mean)))
        .summary("Estimates the mean of the observations between two quantiles.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CENTROIDS)
        .arguments(&[KEY, double("low_cut_quantile"), double("high_cut_quantile")]),
];
