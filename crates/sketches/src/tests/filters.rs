//! Filters have no false negatives (K4), and few false positives.

use proptest::prelude::*;

use super::{Client, words};

#[test]
fn false_positives_stay_within_the_error_rate() {
    for (family, parameters, rate) in [
        ("BF", "0.01 100", 0.01),
        ("BF", "0.02 10000 NONSCALING", 0.02),
        ("CF", "16384", 4.0 / 255.0),
    ] {
        let mut client = Client::new();
        client.run(&format!("{family}.RESERVE k {parameters}"));
        client.run(&format!("{family}.INSERT k ITEMS {}", words(0..10_000)));
        let found = client.numbers(&format!("{family}.MEXISTS k {}", words(0..40_000)));
        assert!(!found[..10_000].contains(&0.0));
        let measured = found[10_000..].iter().sum::<f64>() / 30_000.0;
        assert!(measured < 1.2 * rate, "{family} {parameters}: {measured}");
    }
}

#[test]
fn an_addition_that_changes_nothing_logs_nothing() {
    let mut client = Client::new();
    client.run("BF.ADD bloom a");
    assert_eq!(client.logged("BF.ADD bloom a"), 0);
    client.run("CF.RESERVE full 64 EXPANSION 0 MAXITERATIONS 99");
    client.run(&format!("CF.INSERT full ITEMS {}", words(0..500)));
    assert_eq!(client.logged("CF.INSERT full ITEMS a b c"), 0);
}

#[test]
fn replicas_get_no_request_whose_outcome_depends_on_their_settings() {
    for line in ["BF.ADD k a", "CF.ADD k a"] {
        let mut client = Client::new();
        client.run(line);
        assert!(!client.0.writes.is_verbatim);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_cuckoo_filter_keeps_all_that_is_not_deleted(
        (bucket_size, expansion) in (1..5, 0..3),
        steps in prop::collection::vec((0..20, 0..500usize), 200),
    ) {
        let (mut client, mut items) = (Client::new(), Vec::new());
        client.run(&format!("CF.RESERVE k 8 BUCKETSIZE {bucket_size} EXPANSION {expansion}"));
        for (kind, item) in steps {
            match kind {
                0 => _ = client.run("CF.COMPACT k"),
                1..8 if !items.is_empty() => {
                    let item = items.swap_remove(item % items.len());
                    assert_eq!(client.run(&format!("CF.DEL k {item}")), ["1"]);
                }
                _ => items.extend(client.call(&format!("CF.ADD k {item}")).map(|_| item)),
            }
        }
        assert!(!client.numbers(&format!("CF.MEXISTS k {}", words(&items))).contains(&0.0));
    }
}
