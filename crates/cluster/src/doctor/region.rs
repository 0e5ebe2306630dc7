//! The doctor's checks of the link to another region, of which every node reports.

use super::cluster::Heard;
use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::info::Info;
use super::text::escaped;

/// Lag of a standby above which it is reported.
const LAG_MS_MAX: u64 = 10_000;

/// Returns the worst that any node reports for each check.
pub fn examine(heard: &Heard<'_>) -> Vec<Finding> {
    let worst = |check: fn(&Facts) -> Option<Finding>| {
        let linked = heard
            .iter()
            .filter(|(_, it)| it.server.get("region_peer").is_some());
        linked
            .filter_map(|(_, facts)| check(facts))
            .max_by_key(|it| it.severity)
    };
    [worst(writes), worst(link), worst(change_log)]
        .into_iter()
        .flatten()
        .collect()
}

fn shown(info: &Info, name: &str) -> String {
    escaped(info.text(name).as_bytes())
}

fn writes(facts: &Facts) -> Option<Finding> {
    let info = &facts.server;
    let (check, reason, advice) = match info.text("region_role") {
        _ if info.number("region_refuses_writes") == 0 => return None,
        "standby" => return None,
        "primary" => (
            "region-max-lag",
            "its standby is further behind than region-max-lag-ms",
            "Repair the standby or the link. To write without it, run: CONFIG SET region-max-lag-ms 0",
        ),
        "fenced" => (
            "region-fenced",
            "its standby was promoted",
            "Send clients to the new primary, and make this side its standby with: coterie-ctl region follow",
        ),
        _ => (
            "region-switching",
            "a switchover or promotion is unfinished",
            "Check again. If this persists, repeat that command at the standby.",
        ),
    };
    Some(Failure.of(
        check,
        format!("This region refuses writes, because {reason}."),
        advice,
    ))
}

fn link(facts: &Facts) -> Option<Finding> {
    let info = &facts.server;
    let peer = shown(info, "region_peer");
    let standby = match info.text("region_role") {
        "primary" => format!("The standby at {peer}"),
        "standby" => format!("This standby of {peer}"),
        _ => return None,
    };
    let lag_ms = info.text("region_lag_ms").parse::<u64>().ok();
    let state = match lag_ms {
        Some(ms) => format!("{standby} is {ms} ms behind."),
        None => format!("{standby} is not known to have a complete copy."),
    };
    if info.text("region_link_status") != "up" {
        let error = Some(shown(info, "region_last_error")).filter(|it| !it.is_empty());
        let error = error.as_deref().unwrap_or("no answer");
        return Some(Warning.of(
            "region-down",
            format!("The link to the other region is down ({error}). {state}"),
            "Repair it before the primary has written change-log-size, or the standby needs a new copy.",
        ));
    }
    Some(match lag_ms {
        None => Warning.of("region-copy", state, "It can't be promoted until it has one. Check it with: coterie-ctl region status"),
        Some(0..=LAG_MS_MAX) => Note.of("region", state, "A promotion now would lose at most the writes of that time."),
        Some(_) => Warning.of("region-lag", state, "Check the bandwidth of the link, the load of the standby, and the clocks of both sides."),
    })
}

fn change_log(facts: &Facts) -> Option<Finding> {
    (facts.setting("change-log-size")? == "0").then(|| {
        Warning.of(
            "change-log",
            "This region is linked to another, but retains no changes, so no standby can follow it.".to_owned(),
            "Set change-log-size to the amount that is written during the longest outage that you expect.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::topology::Member;
    use super::*;

    #[test]
    fn each_state_has_its_finding() {
        for (role, link, lag_ms, refuses, log_size, expected) in [
            ("standby", "up", 40, 1, 9, "region"),
            ("standby", "up", -1, 1, 9, "region-copy"),
            ("primary", "up", 10_001, 0, 0, "region-lag change-log"),
            ("primary", "down", 40, 1, 9, "region-max-lag region-down"),
            ("sealed", "up", 40, 1, 9, "region-switching"),
            ("fenced", "up", -1, 1, 9, "region-fenced"),
        ] {
            let server = format!(
                "region_role:{role}\nregion_peer:a:1\nregion_link_status:{link}\nregion_lag_ms:{lag_ms}\n\
                 region_refuses_writes:{refuses}"
            );
            let facts = Facts {
                server: Info::read(&server),
                settings: Some(Info::read(&format!("change-log-size:{log_size}"))),
                ..Facts::default()
            };
            let findings = examine(&[(&Member::default(), &facts)]);
            assert_eq!(
                Vec::from_iter(findings.iter().map(|it| it.check)).join(" "),
                expected
            );
        }
    }
}
