//! Command table of `LATENCY`.

use super::{doctor, graph, help, histogram, history, latest, reset};
use crate::executor::spec::{Argument, CommandSpec, Docs, Flags, Handler, Secrets};

/// `LATENCY` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[CommandSpec {
    name: "latency",
    arity: -2,
    docs: Docs {
        summary: "Analyses latency spikes and the durations of commands.",
        since: "2.8.13",
        group: "server",
        complexity: "Depends on subcommand.",
        ..Docs::NEW
    },
    subcommands: &[
        CommandSpec {
            name: "latency|doctor",
            arity: 2,
            handler: Handler::Control(doctor),
            flags: Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE),
            tips: &[
                "nondeterministic_output",
                "request_policy:all_nodes",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Explains the recorded latency spikes in words.",
                since: "2.8.13",
                group: "server",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "latency|graph",
            arity: 3,
            handler: Handler::Control(graph),
            flags: Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE),
            secrets: Secrets::None,
            tips: &[
                "nondeterministic_output",
                "request_policy:all_nodes",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Draws the latency spikes of an event.",
                since: "2.8.13",
                group: "server",
                arguments: &[Argument {
                    name: "event",
                    ..Argument::NEW
                }],
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "latency|help",
            arity: 2,
            handler: Handler::Control(help),
            flags: Flags::LOADING.union(Flags::STALE),
            docs: Docs {
                summary: "Lists the subcommands.",
                since: "2.8.13",
                group: "server",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "latency|histogram",
            arity: -2,
            handler: Handler::Control(histogram),
            flags: Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE),
            secrets: Secrets::None,
            tips: &[
                "nondeterministic_output",
                "request_policy:all_nodes",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Returns cumulative latency histograms of commands.",
                since: "7.0.0",
                group: "server",
                complexity: "O(N) where N is the number of commands with latency information being retrieved.",
                arguments: &[Argument {
                    name: "command",
                    flags: &["optional", "multiple"],
                    ..Argument::NEW
                }],
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "latency|history",
            arity: 3,
            handler: Handler::Control(history),
            flags: Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE),
            secrets: Secrets::None,
            tips: &[
                "nondeterministic_output",
                "request_policy:all_nodes",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Lists times and latencies of an event.",
                since: "2.8.13",
                group: "server",
                arguments: &[Argument {
                    name: "event",
                    ..Argument::NEW
                }],
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "latency|latest",
            arity: 2,
            handler: Handler::Control(latest),
            flags: Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE),
            tips: &[
                "nondeterministic_output",
                "request_policy:all_nodes",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Lists the latest latency spike of every event.",
                since: "2.8.13",
                group: "server",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "latency|reset",
            arity: -2,
            handler: Handler::Control(reset),
            flags: Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE),
            secrets: Secrets::None,
            tips: &["request_policy:all_nodes", "response_policy:agg_sum"],
            docs: Docs {
                summary: "Deletes the recorded latency spikes of events.",
                since: "2.8.13",
                group: "server",
                arguments: &[Argument {
                    name: "event",
                    flags: &["optional", "multiple"],
                    ..Argument::NEW
                }],
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
    ],
    ..CommandSpec::NEW
}];
