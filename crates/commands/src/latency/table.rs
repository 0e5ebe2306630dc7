//! Command table of `LATENCY`.

use coterie_executor::spec::{CommandSpec, Flags, Handler, Secrets, command, container, string};

use super::{doctor, graph, help, histogram, history, latest, reset};

/// Common properties of the subcommands of `LATENCY`.
const LATENCY: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::ANYTIME])
    .group("server")
    .since("2.8.13");

/// An administrative subcommand.
const ADMIN: CommandSpec = LATENCY.flags(&[Flags::ADMIN, Flags::NOSCRIPT]);

/// `LATENCY` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[container("latency", LATENCY)
    .summary("Analyses latency spikes and the durations of commands.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("latency|doctor", 2, ADMIN)
        .describing_server()
        .handler(Handler::Control(doctor))
        .summary("Explains the recorded latency spikes in words.")
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ]),
    command("latency|graph", 3, ADMIN)
        .handler(Handler::Control(graph))
        .summary("Draws the latency spikes of an event.")
        .secrets(Secrets::None)
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ])
        .arguments(&[string("event")]),
    command("latency|help", 2, LATENCY)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands."),
    command("latency|histogram", -2, ADMIN)
        .describing_server()
        .handler(Handler::Control(histogram))
        .summary("Returns cumulative latency histograms of commands.")
        .secrets(Secrets::None)
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ])
        .since("7.0.0")
        .complexity("O(N) for N commands")
        .arguments(&[string("command").zero_or_more()]),
    command("latency|history", 3, ADMIN)
        .describing_server()
        .handler(Handler::Control(history))
        .summary("Lists times and latencies of an event.")
        .secrets(Secrets::None)
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ])
        .arguments(&[string("event")]),
    command("latency|latest", 2, ADMIN)
        .describing_server()
        .handler(Handler::Control(latest))
        .summary("Lists the latest latency spike of every event.")
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ]),
    command("latency|reset", -2, ADMIN)
        .handler(Handler::Control(reset))
        .summary("Deletes the recorded latency spikes of events.")
        .secrets(Secrets::None)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
        .arguments(&[string("event").zero_or_more()]),
];
