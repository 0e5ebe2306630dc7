//! The time of the last good backup, as Prometheus sees it.

use coterie_harness::site::{self, Site};
use coterie_harness::wait_until;

use super::data::{moment, run};
use super::tool::{Backup, number};

fn shown_ms(site: &Site) -> u64 {
    let seconds = site.metric("coterie_backup_last_success_timestamp_seconds");
    (seconds.expect("the metric") * 1000.0).round() as u64
}

#[test]
fn a_standalone_server_remembers_only_good_backups() {
    let ((mut server, site), backup) = (site::server(&[("partitions", "4")]), Backup::new());
    assert_eq!(shown_ms(&site), 0);
    let until_ms = number(&backup.run("backup", server.port()), "until_ms");
    assert_eq!(shown_ms(&site), until_ms);

    run(
        &mut server.connect(),
        &["SET coterie:unfinished-restore other"],
    );
    backup.refuses("backup", server.port(), "Nothing was added");
    server.kill();
    server.restart();
    assert_eq!(shown_ms(&site), until_ms);

    run(
        &mut server.connect(),
        &["COTERIE.BACKUP DONE 9000000000000000"],
    );
    assert!((until_ms..moment()).contains(&shown_ms(&site)));
}

#[test]
fn all_nodes_show_the_same_time_after_a_failover_and_restarts() {
    let ((mut cluster, sites), backup) = (site::cluster("single", 4), Backup::new());
    let all_show = |nodes: &[usize], time_ms| {
        wait_until("the nodes show the backup", || {
            nodes.iter().all(|it| shown_ms(&sites[*it]) == time_ms)
        });
    };
    let leader = cluster.only_leader();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let port = cluster.address(others[0]).port();
    all_show(&[0, 1, 2], number(&backup.run("backup", port), "until_ms"));

    cluster.terminate(leader);
    let until_ms = number(&backup.run("backup", port), "until_ms");
    all_show(&others, until_ms);

    others.into_iter().for_each(|it| cluster.kill(it));
    (0..3).for_each(|it| cluster.restart(it));
    all_show(&[0, 1, 2], until_ms);
    assert!(!cluster.logs().contains("can't apply"));
}
