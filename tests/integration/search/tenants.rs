//! Many indexes in one database.

use coterie_harness::{Connection, Server};

use super::{flat, options};

const TENANTS: usize = 100;
const KEYS: usize = 20_000;

fn run_all(client: &mut Connection, lines: impl Iterator<Item = String>) {
    let commands = lines.map(|it| Vec::from_iter(it.split(' ').map(str::to_owned)));
    let replies = client.pipeline(&Vec::from_iter(commands));
    assert!(replies.iter().all(|it| !it.is_error("")));
}

/// The prefix of the tenant 1 is also one of the tenants 10 to 19.
fn check_totals(client: &mut Connection) {
    for tenant in 0..TENANTS {
        let covered = if (1..10).contains(&tenant) { 11 } else { 1 };
        let total = client.run(&format!(
            "FT.SEARCH i{tenant} @kind:{{a}} LIMIT 0 0 TIMEOUT 0"
        ));
        assert_eq!(flat(&total), (covered * KEYS / TENANTS).to_string());
    }
}

#[test]
fn indexes_that_are_built_together_share_their_scan() {
    let mut server = Server::start(options());
    let client = &mut server.connect();
    let write = |it| format!("HSET t{}:{it} kind a", it % TENANTS);
    run_all(client, (0..KEYS).map(write));
    let create = |it| format!("FT.CREATE i{it} PREFIX 2 t{it} t{it}: SCHEMA kind TAG");
    run_all(client, (0..TENANTS).map(create));
    check_totals(client);
    server.kill();
    server.restart();
    let client = &mut server.connect();
    check_totals(client);
    // Some may begin before the others are loaded, and then each of them can be alone for a whole scan.
    let scanned = client.info("search_scanned_keys") as usize;
    assert!((KEYS..KEYS * TENANTS / 10).contains(&scanned), "{scanned}");
}
