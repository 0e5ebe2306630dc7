//! Command table of publish/subscribe.

use coterie_executor::spec::{
    Channels, CommandSpec, Flags, Handler, KeyFlags, KeySpec, block, command, container, pattern,
    string,
};

const CHANNELS_MATCHING: &str =
    "O(N), N being the number of channels with subscribers, if names and pattern are short";

/// Common properties of the pub/sub commands.
const PUBSUB: CommandSpec = CommandSpec::NEW.flags(&[Flags::ANYTIME]).group("pubsub");

/// A command that subscribes or unsubscribes.
const LISTENING: CommandSpec = PUBSUB
    .flags(&[
        Flags::PUBSUB,
        Flags::NOSCRIPT,
        Flags::WHILE_LISTENING,
        Flags::ABOUT_CONNECTION,
    ])
    .since("2.0.0")
    .complexity("O(N), N being the number of channels");

/// The publish/subscribe commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("subscribe", -2, LISTENING)
        .at_sentinel_port()
        .handler(Handler::Control(super::subscribe))
        .summary("Subscribes to channels.")
        .channels(Channels::All)
        .arguments(&[string("channel").multiple()]),
    command("unsubscribe", -1, LISTENING)
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(super::unsubscribe))
        .summary("Unsubscribes from channels, or from all if none is given.")
        .channels(Channels::None)
        .arguments(&[string("channel").zero_or_more()]),
    command("psubscribe", -2, LISTENING)
        .at_sentinel_port()
        .handler(Handler::Control(super::psubscribe))
        .summary("Subscribes to all channels whose names match patterns.")
        .channels(Channels::Patterns)
        .complexity("O(N), N being the number of patterns")
        .arguments(&[block("pattern", &[pattern("pattern")]).multiple()]),
    command("punsubscribe", -1, LISTENING)
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(super::punsubscribe))
        .summary("Unsubscribes from patterns, or from all if none is given.")
        .channels(Channels::None)
        .complexity(
            "O(N log M), N being the number of patterns, M that of the patterns of all clients",
        )
        .arguments(&[pattern("pattern").zero_or_more()]),
    command("ssubscribe", -2, LISTENING)
        .handler(Handler::Control(super::ssubscribe))
        .summary("Subscribes to shard channels.")
        .keys(&[KeySpec::rest(KeyFlags::NOT_KEY, 1)])
        .channels(Channels::All)
        .since("7.0.0")
        .arguments(&[string("shardchannel").multiple()]),
    command("sunsubscribe", -1, LISTENING)
        .with_stale_users()
        .handler(Handler::Control(super::sunsubscribe))
        .summary("Unsubscribes from shard channels, or from all if none is given.")
        .keys(&[KeySpec::rest(KeyFlags::NOT_KEY, 1)])
        .channels(Channels::None)
        .since("7.0.0")
        .arguments(&[string("shardchannel").zero_or_more()]),
    command("publish", 3, PUBSUB)
        .handler(Handler::Control(super::publish))
        .summary("Sends a message to all subscribers of a channel.")
        .flags(&[Flags::PUBSUB, Flags::FAST, Flags::MAY_REPLICATE])
        .channels(Channels::First)
        .since("2.0.0")
        .complexity(
            "O(N+M), N being the number of clients that listen to the channel, M that of the \
             patterns of all clients",
        )
        .arguments(&[string("channel"), string("message")]),
    command("spublish", 3, PUBSUB)
        .handler(Handler::Control(super::spublish))
        .summary("Sends a message to all subscribers of a shard channel.")
        .flags(&[Flags::PUBSUB, Flags::FAST, Flags::MAY_REPLICATE])
        .keys(&[KeySpec::first(KeyFlags::NOT_KEY)])
        .channels(Channels::First)
        .since("7.0.0")
        .complexity("O(N), N being the number of clients that listen to the channel")
        .arguments(&[string("shardchannel"), string("message")]),
    container("pubsub", PUBSUB)
        .summary("Lists and counts subscriptions.")
        .since("2.8.0")
        .complexity("That of the subcommand")
        .subcommands(SUBCOMMANDS),
];

const SUBCOMMANDS: &[CommandSpec] = &[
    command("pubsub|channels", -2, PUBSUB)
        .handler(Handler::Control(super::channels))
        .summary("Lists the channels with subscribers.")
        .flags(&[Flags::PUBSUB])
        .channels(Channels::None)
        .since("2.8.0")
        .complexity(CHANNELS_MATCHING)
        .arguments(&[pattern("pattern").optional()]),
    command("pubsub|help", 2, PUBSUB)
        .describing_server()
        .handler(Handler::Control(super::help))
        .summary("Describes the subcommands.")
        .since("6.2.0"),
    command("pubsub|numpat", 2, PUBSUB)
        .handler(Handler::Control(super::numpat))
        .summary("Counts the patterns with subscribers.")
        .flags(&[Flags::PUBSUB])
        .channels(Channels::None)
        .since("2.8.0"),
    command("pubsub|numsub", -2, PUBSUB)
        .handler(Handler::Control(super::numsub))
        .summary("Counts the subscribers of channels.")
        .flags(&[Flags::PUBSUB])
        .channels(Channels::None)
        .since("2.8.0")
        .complexity("O(N), N being the number of channels")
        .arguments(&[string("channel").zero_or_more()]),
    command("pubsub|shardchannels", -2, PUBSUB)
        .handler(Handler::Control(super::shard_channels))
        .summary("Lists the shard channels with subscribers.")
        .flags(&[Flags::PUBSUB])
        .channels(Channels::None)
        .since("7.0.0")
        .complexity(CHANNELS_MATCHING)
        .arguments(&[pattern("pattern").optional()]),
    command("pubsub|shardnumsub", -2, PUBSUB)
        .handler(Handler::Control(super::shard_numsub))
        .summary("Counts the subscribers of shard channels.")
        .flags(&[Flags::PUBSUB])
        .channels(Channels::None)
        .since("7.0.0")
        .complexity("O(N), N being the number of channels")
        .arguments(&[string("shardchannel").zero_or_more()]),
];
