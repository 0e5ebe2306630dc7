//! Estimates whether the data of a sharded cluster fits on one node.

use coterie_cluster::doctor::text::size;

use super::info::Info;
use super::survey::{Answers, survey};
use super::topology::{Member, Topology};
use crate::client::{Client, ClientError, Target};

/// The fields of `INFO` that limit a node's memory unless they are 0.
const LIMITS: [&str; 3] = ["maxmemory", "cgroup_memory_limit", "total_system_memory"];

/// Refuses if a node that the single layout may choose as a replica lacks the memory or disk space for all data.
pub fn check_single(target: &Target, client: &mut Client) -> Result<(), ClientError> {
    let topology = Topology::ask(client)?;
    if topology.is_single {
        return Ok(());
    }
    let answers = survey(target, client, &topology, Info::ask_server)?;
    shortage(&topology, &answers).map_or(Ok(()), |it| Err(ClientError::Refused(it)))
}

/// Describes the first node that is too small. The size of the data is extrapolated from the nodes that have answered.
fn shortage(topology: &Topology, answers: &Answers<Info>) -> Option<String> {
    let heard = topology.members.iter().zip(answers);
    let heard: Vec<(&Member, &Info)> = heard
        .filter_map(|(member, answer)| Some((member, answer.as_ref()?.as_ref().ok()?)))
        .collect();
    let partitions = topology.partitions.len();
    let held: usize = heard.iter().map(|it| topology.held_by(&it.0.id)).sum();
    let of_all = |field: &str| {
        let bytes: usize = heard.iter().map(|it| it.1.number(field)).sum();
        Some(bytes.checked_div(held)? * partitions)
    };
    heard.iter().find_map(|&(member, info)| {
        let may_grow = member.state == "normal" && member.weight > 0 && topology.held_by(&member.id) < partitions;
        let limits = LIMITS.map(|name| (info.number(name), name));
        let memory = limits.into_iter().filter(|it| it.0 > 0).min();
        let overhead = info.number("used_memory_overhead");
        let needs = if info.number("disk_tier_enabled") == 1 {
            // These are lower bounds: INFO does not tell which of the values in memory could move to disk.
            vec![
                (of_all("disk_tier_stub_bytes")? + overhead, memory),
                (of_all("disk_tier_live_bytes")?, disk_limit(info)),
            ]
        } else {
            vec![(of_all("used_memory_dataset")? + of_all("disk_tier_value_bytes")? + overhead, memory)]
        };
        let (needed, (limit, name)) = needs
            .into_iter()
            .find_map(|(needed, limit)| Some((needed, limit.filter(|it| may_grow && needed > it.0)?)))?;
        let [needed, limit] = [needed, limit].map(|it| size(it as u64));
        Some(format!(
            "node {} would need about {needed} for all data, but its {name} is {limit}. Raise that limit, delete data, or \
             pass --force",
            member.address
        ))
    })
}

/// Returns the size that a node's value files can reach, and the name of that limit.
fn disk_limit(info: &Info) -> Option<(usize, &'static str)> {
    let room = info.number("disk_tier_disk_bytes") + info.number("disk_headroom_bytes");
    let limits = [
        (room, "disk space"),
        (info.number("disk_tier_max_size"), "disk-tier-max-size"),
    ];
    limits.into_iter().filter(|it| it.0 > 0).min()
}

#[cfg(test)]
mod tests {
    use super::super::topology::tests::topology;
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_node_that_would_grow_counts() {
        // The nodes hold 3, 4 and 2 of four partitions, of 100 bytes each. The second has all data already.
        let found = |limits: &str| {
            let node = |text: &str| Some(Ok(Info::read(text)));
            let last = format!("used_memory_dataset:200\nused_memory_overhead:50\n{limits}");
            let answers = vec![
                None,
                node("used_memory_dataset:400\nmaxmemory:1"),
                node(&last),
            ];
            shortage(&topology(), &answers)
        };
        assert_eq!(found("maxmemory:0\ntotal_system_memory:450"), None);
        let told = found("maxmemory:900\ncgroup_memory_limit:449").unwrap();
        assert!(told.contains("its cgroup_memory_limit is"), "{told}");

        let tiered = "maxmemory:300\ndisk_tier_enabled:1\ndisk_tier_live_bytes:6000";
        assert_eq!(found(&format!("{tiered}\ndisk_headroom_bytes:4000")), None);
        let told = found(&format!("{tiered}\ndisk_headroom_bytes:3999")).unwrap();
        assert!(told.contains("its disk space is"), "{told}");
        let told = found(&format!("{tiered}\ndisk_tier_stub_bytes:600")).unwrap();
        assert!(told.contains("its maxmemory is"), "{told}");
    }
}
