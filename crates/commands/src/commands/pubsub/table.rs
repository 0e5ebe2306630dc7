//! Command table of publish/subscribe.

use crate::executor::spec::{
    Argument, Channels, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys,
};

/// Flags of the commands that subscribe and unsubscribe.
const LISTENING: Flags = Flags::PUBSUB
    .union(Flags::WHILE_LISTENING)
    .union(Flags::ABOUT_CONNECTION)
    .union(Flags::NOSCRIPT)
    .union(Flags::LOADING)
    .union(Flags::STALE);
const PUBLISHING: Flags = Flags::PUBSUB
    .union(Flags::LOADING)
    .union(Flags::STALE)
    .union(Flags::FAST)
    .union(Flags::MAY_REPLICATE);
const ASKING: Flags = Flags::PUBSUB.union(Flags::LOADING).union(Flags::STALE);

const DOCS: Docs = Docs {
    since: "2.0.0",
    group: "pubsub",
    ..Docs::NEW
};

const CHANNELS_MATCHING: &str =
    "O(N), N being the number of channels with subscribers, if names and pattern are short";

/// The publish/subscribe commands.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "subscribe",
        arity: -2,
        handler: Handler::Control(super::subscribe),
        flags: LISTENING,
        channels: Channels::All,
        docs: Docs {
            summary: "Subscribes to channels.",
            complexity: "O(N), N being the number of channels",
            arguments: &[Argument::new("channel", "string").flagged(&["multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "unsubscribe",
        arity: -1,
        handler: Handler::Control(super::unsubscribe),
        flags: LISTENING,
        channels: Channels::None,
        docs: Docs {
            summary: "Unsubscribes from channels, or from all if none is given.",
            complexity: "O(N), N being the number of channels",
            arguments: &[Argument::new("channel", "string").flagged(&["optional", "multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "psubscribe",
        arity: -2,
        handler: Handler::Control(super::psubscribe),
        flags: LISTENING,
        channels: Channels::Patterns,
        docs: Docs {
            summary: "Subscribes to all channels whose names match patterns.",
            complexity: "O(N), N being the number of patterns",
            arguments: &[
                Argument::block("pattern", &[Argument::new("pattern", "pattern")])
                    .flagged(&["multiple"]),
            ],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "punsubscribe",
        arity: -1,
        handler: Handler::Control(super::punsubscribe),
        flags: LISTENING,
        channels: Channels::None,
        docs: Docs {
            summary: "Unsubscribes from patterns, or from all if none is given.",
            complexity: "O(N log M), N being the number of patterns, M that of the patterns of all clients",
            arguments: &[Argument::new("pattern", "pattern").flagged(&["optional", "multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "ssubscribe",
        arity: -2,
        handler: Handler::Control(super::ssubscribe),
        flags: LISTENING,
        keys: Keys::ALL,
        key_specs: &[KeySpec::range(KeyFlags::NOT_KEY, 1, -1, 1)],
        channels: Channels::All,
        docs: Docs {
            summary: "Subscribes to shard channels.",
            since: "7.0.0",
            complexity: "O(N), N being the number of channels",
            arguments: &[Argument::new("shardchannel", "string").flagged(&["multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "sunsubscribe",
        arity: -1,
        handler: Handler::Control(super::sunsubscribe),
        flags: LISTENING,
        keys: Keys::ALL,
        key_specs: &[KeySpec::range(KeyFlags::NOT_KEY, 1, -1, 1)],
        channels: Channels::None,
        docs: Docs {
            summary: "Unsubscribes from shard channels, or from all if none is given.",
            since: "7.0.0",
            complexity: "O(N), N being the number of channels",
            arguments: &[Argument::new("shardchannel", "string").flagged(&["optional", "multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "publish",
        arity: 3,
        handler: Handler::Control(super::publish),
        flags: PUBLISHING,
        channels: Channels::First,
        docs: Docs {
            summary: "Sends a message to all subscribers of a channel.",
            complexity: "O(N+M), N being the number of clients that listen to the channel, M that of the patterns of all clients",
            arguments: &[
                Argument::new("channel", "string"),
                Argument::new("message", "string"),
            ],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "spublish",
        arity: 3,
        handler: Handler::Control(super::spublish),
        flags: PUBLISHING,
        keys: Keys::FIRST,
        key_specs: &[KeySpec::first(KeyFlags::NOT_KEY)],
        channels: Channels::First,
        docs: Docs {
            summary: "Sends a message to all subscribers of a shard channel.",
            since: "7.0.0",
            complexity: "O(N), N being the number of clients that listen to the channel",
            arguments: &[
                Argument::new("shardchannel", "string"),
                Argument::new("message", "string"),
            ],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "pubsub",
        arity: -2,
        docs: Docs {
            summary: "Lists and counts subscriptions.",
            since: "2.8.0",
            complexity: "That of the subcommand",
            ..DOCS
        },
        subcommands: SUBCOMMANDS,
        ..CommandSpec::NEW
    },
];

const SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "pubsub|channels",
        arity: -2,
        handler: Handler::Control(super::channels),
        flags: ASKING,
        channels: Channels::None,
        docs: Docs {
            summary: "Lists the channels with subscribers.",
            since: "2.8.0",
            complexity: CHANNELS_MATCHING,
            arguments: &[Argument::new("pattern", "pattern").optional()],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "pubsub|help",
        arity: 2,
        handler: Handler::Control(super::help),
        flags: Flags::LOADING.union(Flags::STALE),
        docs: Docs {
            summary: "Describes the subcommands.",
            since: "6.2.0",
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "pubsub|numpat",
        arity: 2,
        handler: Handler::Control(super::numpat),
        flags: ASKING,
        channels: Channels::None,
        docs: Docs {
            summary: "Counts the patterns with subscribers.",
            since: "2.8.0",
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "pubsub|numsub",
        arity: -2,
        handler: Handler::Control(super::numsub),
        flags: ASKING,
        channels: Channels::None,
        docs: Docs {
            summary: "Counts the subscribers of channels.",
            since: "2.8.0",
            complexity: "O(N), N being the number of channels",
            arguments: &[Argument::new("channel", "string").flagged(&["optional", "multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "pubsub|shardchannels",
        arity: -2,
        handler: Handler::Control(super::shard_channels),
        flags: ASKING,
        channels: Channels::None,
        docs: Docs {
            summary: "Lists the shard channels with subscribers.",
            since: "7.0.0",
            complexity: CHANNELS_MATCHING,
            arguments: &[Argument::new("pattern", "pattern").optional()],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "pubsub|shardnumsub",
        arity: -2,
        handler: Handler::Control(super::shard_numsub),
        flags: ASKING,
        channels: Channels::None,
        docs: Docs {
            summary: "Counts the subscribers of shard channels.",
            since: "7.0.0",
            complexity: "O(N), N being the number of channels",
            arguments: &[Argument::new("shardchannel", "string").flagged(&["optional", "multiple"])],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
];
