//! The graph finds what a scan finds, whichever snapshot it reflects.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

const DIMENSIONS: usize = 12;
const OPTIONS: &str = "M 8 EF 40";

fn linked(count: usize) -> Client {
    let mut client = Client::unchecked();
    client.fill(0..count, DIMENSIONS, OPTIONS);
    client.settle();
    client
}

/// Checks that searches find most of the nearest elements, with less work than a scan.
#[track_caller]
fn assert_searches_well(client: &mut Client, options: &str) {
    let (mut hits, mut work, mut scan_work) = (0, 0, 0);
    for _ in 0..30 {
        let query = format!("VSIM {} EF 20 {options}", client.vector(DIMENSIONS));
        let exact = client.run(&format!("{query} TRUTH"));
        scan_work += client.0.work.get();
        hits += client
            .run(&query)
            .iter()
            .filter(|it| exact.contains(it))
            .count();
        work += client.0.work.get();
    }
    assert!(
        hits > 270 && work < scan_work * 2 / 3,
        "{hits} hits for {work} of {scan_work}"
    );
}

/// Checks what Redis needs of an exported graph.
pub fn assert_exports_well(set: &VectorSet) {
    let links = set.graph.export(set);
    let (mut reached, mut next) = (
        BTreeSet::new(),
        Vec::from_iter((0..links.len() as u32).take(1)),
    );
    while let Some(node) = next.pop() {
        if !reached.insert(node) {
            continue;
        }
        next.extend(&links[node as usize][0]);
        for (layer, list) in links[node as usize].iter().enumerate() {
            assert!(BTreeSet::from_iter(list).len() == list.len() && list.len() <= 4 * set.shape.m);
            assert!(
                list.iter()
                    .all(|&it| it != node && links[it as usize][layer].contains(&node))
            );
        }
    }
    assert_eq!(reached.len(), set.elements.len());
}

#[test]
fn checkpoints_and_dumps_keep_the_graph() {
    let mut client = linked(3000);
    (0..200).for_each(|it| _ = client.run(&format!("VREM {it}")));
    assert!(client.set().derived_slices().count() > 2);
    for copy in [
        checkpointed(client.set()),
        restored(client.set()),
        client.value(),
    ] {
        assert!(!copy.needs_maintenance());
        assert_searches_well(&mut Client::with(copy.clone()), "");
        assert_searches_well(&mut Client::with(copy), "FILTER .n%2");
    }
}

/// Redis accepts them, so they can arrive in its files and its stream.
#[test]
fn infinite_vectors_spoil_neither_results_nor_the_graph() {
    for quantization in ["NOQUANT", "Q8"] {
        let (mut client, options) = (Client::unchecked(), format!("{OPTIONS} {quantization}"));
        for (round, number) in (0..100).zip(["inf", "-inf", "1e39", "3e38"].iter().cycle()) {
            let vector = format!(
                "VALUES {DIMENSIONS} {number}{}",
                " 1".repeat(DIMENSIONS - 1)
            );
            client.run(&format!("VADD {vector} odd{round} {options}"));
            client.fill(20 * round..20 * (round + 1), DIMENSIONS, &options);
        }
        client.settle();
        assert_searches_well(&mut client, "");
        assert_exports_well(client.set());
        assert!(!client.run("VSIM ELE 0 COUNT 100").concat().contains("odd"));
        for origin in ["0", "odd0"] {
            let hits = client.run(&format!("VSIM ELE {origin} COUNT 9999 WITHSCORES"));
            let mut scores = hits.chunks(2).map(|it| it[1].parse::<f64>().unwrap());
            assert!(scores.all(|it| (0.0..=1.0).contains(&it)));
        }
    }
}

#[test]
fn a_dump_announces_the_graph_of_a_small_set() {
    let mut client = linked(7);
    assert!(!client.set().is_large());
    client.run("VLINKS 0");
    assert!(client.set().rdb_work() >= client.0.work.get());
}

#[test]
fn removal_frees_vectors_and_keeps_recall() {
    let mut client = linked(2000);
    let points = Vec::from_iter(
        client
            .set()
            .elements
            .iter()
            .map(|it| Arc::downgrade(&it.0.0)),
    );
    for names in [0..1000, 1000..1999] {
        assert_searches_well(&mut client, "");
        names.for_each(|it| _ = client.run(&format!("VREM {it}")));
        client.settle();
        assert_eq!(
            points.iter().filter(|it| it.strong_count() > 0).count(),
            client.set().elements.len()
        );
    }
}

#[test]
fn the_newest_element_has_at_most_m_links() {
    let mut client = Client::unchecked();
    for (start, end) in [(0, 50), (50, 70), (70, 100)] {
        client.fill(start..end, DIMENSIONS, "M 4");
        let set = client.set();
        let (newest, _) = set
            .elements
            .entry((end - 1).to_string().as_bytes())
            .unwrap();
        assert!(set.graph.neighbors(set, newest, &client.0).unwrap()[0].len() <= 4);
    }
}

#[test]
fn the_export_of_an_old_snapshot_leaves_the_graph_alone() {
    let mut client = linked(100);
    let old = client.value();
    client.fill(50..150, DIMENSIONS, OPTIONS);
    client.settle();
    assert_exports_well(old.downcast().unwrap());
    assert!(!client.set().needs_maintenance());
}

#[test]
fn searches_see_each_change_while_another_thread_links() {
    let (mut client, (sender, values)) =
        (linked(100), std::sync::mpsc::channel::<Arc<dyn Value>>());
    let linker = std::thread::spawn(move || values.iter().for_each(|it| it.maintain()));
    for name in 100..400 {
        client.fill(name..name + 1, DIMENSIONS, OPTIONS);
        client.run(&format!("VREM {}", name - 100));
        sender.send(client.value()).unwrap();
        let query = format!("VSIM ELE {name} EF 1 COUNT 3 FILTER .n%100=={}", name % 100);
        assert_eq!(client.run(&query), [name.to_string()]);
    }
    drop(sender);
    linker.join().unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn any_history_gives_the_results_of_a_scan(steps in prop::collection::vec((0..12_u8, 1..60_usize), 0..50)) {
        let mut client = Client::unchecked();
        client.fill(0..50, 3, "M 4");
        let mut saved = client.value();
        for (kind, name) in steps {
            match kind {
                0 | 1 => client.fill(name..name + 4, 3, "M 4"),
                2 => (name..name + name % 30).for_each(|it| _ = client.run(&format!("VREM {it}"))),
                3 | 4 => _ = client.run(&format!(r#"VSETATTR {name} {{"n":{kind}}}"#)),
                5 => client.set().maintain(),
                6 => saved.maintain(),
                7 => saved = client.value(),
                8 => saved = client.0.values.insert(KEY.into(), saved).unwrap(),
                9 => _ = client.0.values.insert(KEY.into(), checkpointed(client.set())),
                10 => assert_exports_well(saved.downcast().unwrap()),
                _ => for neighbor in client.run("VLINKS 0") {
                    assert_eq!(client.run(&format!("VISMEMBER {neighbor}")), [":1"]);
                },
            }
            // A search whose beam does not fill up visits all nodes.
            let query = format!("VSIM ELE 0 EF 1 COUNT 8 WITHSCORES WITHATTRIBS FILTER .n%20=={}", name % 20);
            let (found, exact) = (client.run(&query), client.run(&format!("{query} TRUTH")));
            assert!(found == exact || (found.len(), exact.len()) == (24, 24), "{found:?} {exact:?}");
        }
    }
}
