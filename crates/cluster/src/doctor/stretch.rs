//! The doctor's checks of a cluster over distant sites.

use coterie_config::ROUND_TRIP_MAX_MS;

use super::cluster::Heard;
use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use super::text::{escaped, short};
use super::topology::Topology;

/// The timers have this much room at any setting.
const SLACK_MS: u64 = 15;

/// Compares `cluster-round-trip-ms` with the slowest link.
pub fn round_trip(heard: &Heard<'_>) -> Option<Finding> {
    let settings = heard
        .iter()
        .filter_map(|(_, it)| it.setting("cluster-round-trip-ms")?.parse::<u16>().ok());
    let configured = u64::from(settings.min()?);
    let pairs = heard
        .iter()
        .enumerate()
        .flat_map(|(at, one)| heard[..at].iter().map(move |other| (other, one)));
    let links = Vec::from_iter(pairs.map(|((one, its), (other, theirs))| {
        // A stream of writes delays the pings of only one of the two connections.
        let there = its.cluster.of_peer(&other.id, "round_trip_us")?;
        let back = theirs.cluster.of_peer(&one.id, "round_trip_us")?;
        Some((there.min(back) / 1000, short(&one.id), short(&other.id)))
    }));
    let &(measured, one, other) = links.iter().flatten().max()?;
    let advice = match measured {
        0..=SLACK_MS => "Run: CONFIG SET cluster-round-trip-ms 0".to_owned(),
        _ if measured > u64::from(ROUND_TRIP_MAX_MS) => {
            "One cluster can't span that. Use a standby cluster instead.".to_owned()
        }
        _ => format!(
            "Run: CONFIG SET cluster-round-trip-ms {}",
            measured.next_multiple_of(10)
        ),
    };
    if measured > configured + configured / 4 + SLACK_MS {
        let problem = format!(
            "A round trip between nodes {one} and {other} takes {measured} ms, but cluster-round-trip-ms is {configured}. \
             Reads may wait, and leaders may change needlessly."
        );
        return Some(Warning.of("round-trip", problem, advice));
    }
    // A node that is missing may be the distant one.
    let are_all_known = links.iter().all(Option::is_some)
        && heard
            .iter()
            .all(|(_, it)| it.cluster.number("cluster_known_nodes") == heard.len());
    (are_all_known && configured > 2 * measured + SLACK_MS).then(|| {
        let problem = format!("cluster-round-trip-ms is {configured}, but the slowest link takes {measured} ms. Failovers take longer than they need to.");
        Note.of("round-trip", problem, advice)
    })
}

pub fn leader_zone(topology: &Topology, heard: &Heard<'_>) -> Option<Finding> {
    let mut zones = heard.iter().filter_map(|(_, it)| it.setting("leader-zone"));
    let zone = zones.find(|it| !it.is_empty())?;
    let mut members = topology.members.iter();
    let has_node = members.any(|it| it.zone == zone && it.weight > 0 && it.state == "normal");
    (!has_node).then(|| {
        Warning.of(
            "leader-zone",
            format!(
                "leader-zone is \"{}\", but no node in that zone can hold data.",
                escaped(zone.as_bytes())
            ),
            "Add a node with that --zone, or choose another with CONFIG SET leader-zone.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::Facts;
    use super::super::info::Info;
    use super::super::topology::Member;
    use super::*;

    fn verdict(configured: u32, measured_ms: [i64; 2], members: usize) -> String {
        let nodes =
            [("a", "b", measured_ms[0]), ("b", "a", measured_ms[1])].map(|(id, peer, ms)| {
                let cluster = format!(
                    "cluster_known_nodes:{members}\ncoterie_peer_{peer}:round_trip_us={ms}000"
                );
                let facts = Facts {
                    cluster: Info::read(&cluster),
                    settings: Some(Info::read(&format!("cluster-round-trip-ms:{configured}"))),
                    ..Facts::default()
                };
                (
                    Member {
                        id: id.to_owned(),
                        ..Member::default()
                    },
                    facts,
                )
            });
        let finding = round_trip(&nodes.each_ref().map(|(member, facts)| (member, facts)));
        finding
            .map(|it| format!("{}: {}", it.severity.name(), it.advice))
            .unwrap_or_default()
    }

    #[test]
    fn the_setting_is_compared_with_the_links() {
        assert_eq!(
            verdict(0, [78, 79], 3),
            "warning: Run: CONFIG SET cluster-round-trip-ms 80"
        );
        assert_eq!(
            verdict(80, [1, 1], 2),
            "note: Run: CONFIG SET cluster-round-trip-ms 0"
        );
        assert!(verdict(400, [600, 600], 2).contains("standby"));
        assert_eq!(verdict(80, [85, 85], 2), "");
        assert_eq!(verdict(0, [90, 1], 2), "", "one busy connection");
        assert_eq!(verdict(80, [1, 1], 3), "", "a node is missing");
        assert_eq!(verdict(80, [-1, 1], 2), "", "not measured yet");
    }
}
