//! `INFO`: the server's state and statistics as text.

use std::cell::OnceCell;

use coterie_executor::spec::{Categories, CommandSpec, Flags, Handler, Locks, command, string};
use coterie_executor::telemetry::error_codes::with_original_bytes;
use coterie_executor::{CommandResult, Control};

use crate::report::{self, Section, Topic, render};

/// Titles of sections that are no [`Topic`], because other crates may match on all of those.
const HOT_KEYS: &str = "Hotkeys";
const TIER: &str = "Tier";

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[command("info", -1, CommandSpec::NEW)
    .with_stale_users()
    .at_sentinel_port()
    .describing_server()
    .handler(Handler::Control(info))
    .summary("Returns the server's state and statistics.")
    .flags(&[Flags::ANYTIME])
    .categories(&[Categories::DANGEROUS])
    .locks(Locks::All)
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ])
    .group("server")
    .history(&[("7.0.0", "Several sections in one call.")])
    .arguments(&[string("section").zero_or_more()])];

fn info(call: &mut Control<'_, '_>) -> CommandResult {
    let asked = |title: &str, is_default: bool| {
        let mut names = call.request.iter().skip(1).peekable();
        if names.peek().is_none() {
            return is_default;
        }
        names.any(|name| is_named(title, is_default, name))
    };
    let kind = call.session.origin.client.port_kind;
    if kind.is_sentinel {
        let sections = crate::sentinel::port::info(call, |title| asked(title, true));
        call.reply.verbatim("txt", render(&sections).as_bytes());
        return Ok(());
    }
    let totals = OnceCell::new();
    let gather = |topic| report::gather_for(kind, call.node, call.view(), &totals, topic);
    let mut sections = Vec::new();
    for topic in Topic::ALL {
        if asked(topic.title(), topic.is_default()) {
            sections.push(gather(topic));
        } else if topic == Topic::Modules && asked("search", false) {
            // Redis has a section of its own for each module's fields.
            let mut section = gather(topic);
            section.fields.retain(|it| it.name.starts_with("search_"));
            sections.push(section);
        }
        if topic == Topic::Persistence && asked(TIER, true) {
            sections.push(Section {
                title: TIER,
                fields: report::tier::tier(call.node, call.view()),
            });
        }
        if topic == Topic::Cpu && asked(HOT_KEYS, true) {
            sections.push(Section {
                title: HOT_KEYS,
                fields: report::hot_keys(call.node),
            });
        }
    }
    call.reply
        .verbatim("txt", &with_original_bytes(render(&sections)));
    Ok(())
}

/// Returns whether a word of the request selects a section.
fn is_named(title: &str, is_default: bool, name: &[u8]) -> bool {
    let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
    is(title) || is("all") || is("everything") || is("default") && is_default
}
