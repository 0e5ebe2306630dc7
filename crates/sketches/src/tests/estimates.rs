//! The accuracy of counts, top-k lists and quantiles.

use super::{Client, words};

/// Returns the numbers below 20,000 in a scattered order.
fn scattered() -> impl Iterator<Item = usize> {
    (0..20_000).map(|it| it * 7919 % 20_000)
}

#[test]
fn a_sum_of_count_min_sketches_is_the_sketch_of_the_sums() {
    let mut client = Client::new();
    for (key, increment) in [("a", 5), ("b", 2), ("sum", 13), ("merged", 1)] {
        client.run(&format!("CMS.INITBYDIM {key} 7001 3"));
        client.run(&format!(
            "CMS.INCRBY {key} {}",
            words((0..500).flat_map(|it| [it, increment]))
        ));
    }
    client.run("CMS.INCRBY merged stale 9");
    client.run("CMS.MERGE merged 2 a b WEIGHTS 3 -1");
    assert!(client.encoded("merged") == client.encoded("sum"));
    assert_eq!(client.run("CMS.QUERY merged 7 stale"), ["13", "0"]);
}

#[test]
fn counters_of_each_size_refuse_what_they_cannot_hold() {
    const OVERFLOW: &str = "-CMS: INCRBY overflow";
    for (size, max) in [(1, 255), (2, 65_535), (8, i64::MAX)] {
        let (mut client, full) = (Client::new(), max.to_string());
        for key in ["k", "sum"] {
            client.run(&format!("CMS.INITBYDIM {key} 1001 3 CELL_SIZE {size}"));
        }
        assert_eq!(
            client.run(&format!("CMS.INCRBY k a {max} a 1 b -1 a -{max} a -1")),
            [
                full.as_str(),
                OVERFLOW,
                "-CMS: INCRBY underflow",
                "0",
                "-CMS: INCRBY underflow"
            ]
        );
        assert!(client.encoded("k") == client.encoded("sum"));
        client.run("CMS.INCRBY k a 100 b 7");
        client.run("CMS.MERGE sum 2 k k WEIGHTS 3 -1");
        assert_eq!(client.run("CMS.QUERY sum a b c"), ["200", "14", "0"]);
        assert_eq!(
            client.run("CMS.INFO sum")[4..],
            ["count", "214", "cell_size", &size.to_string()]
        );
        client.run("CMS.INITBYDIM usual 1001 3");
        for (line, error) in [
            (
                &*format!("CMS.MERGE sum 1 k WEIGHTS {}", max / 100 + 1),
                "CMS: MERGE overflow",
            ),
            ("CMS.MERGE sum 1 usual", "CMS: cell size is not equal"),
            (
                "CMS.INCRBY k a -9223372036854775808",
                "CMS: invalid increment",
            ),
            (
                "CMS.INITBYDIM new 1 1 CELL_SIZE 3",
                "CMS: CELL_SIZE must be 1, 2, 4 or 8",
            ),
            ("CMS.INITBYPROB new .1 .1 SIZE 1", "CMS: unknown argument"),
            (
                "CMS.INITBYDIM new 1 1 CELL_SIZE",
                "ERR wrong number of arguments",
            ),
        ] {
            assert_eq!(client.call(line).unwrap_err().to_string(), error);
        }
    }
}

#[test]
fn a_saturating_increment_is_not_repeated_by_redis_whose_versions_disagree_on_it() {
    let mut client = Client::new();
    client.run("CMS.INITBYDIM k 1 1");
    client.run("CMS.INCRBY k a 4294967290");
    assert!(client.0.writes.is_verbatim);
    client.run("CMS.INCRBY k a 9");
    assert!(!client.0.writes.is_verbatim);
}

#[test]
fn a_top_k_list_finds_the_heavy_items() {
    let mut client = Client::new();
    client.run("TOPK.RESERVE k 5 200 4 0.9");
    let items = scattered().map(|it| if it < 5000 { 5000 / (it + 1) } else { it });
    client.run(&format!("TOPK.ADD k {}", words(items)));
    assert_eq!(client.run("TOPK.LIST k"), ["1", "2", "3", "4", "5"]);
}

#[test]
fn counts_decay_at_the_same_rate_by_increments_and_by_additions() {
    for attack in [
        "TOPK.INCRBY k b 100".to_owned(),
        format!("TOPK.ADD k {}", words(["b"; 100])),
    ] {
        let (mut client, mut sum) = (Client::new(), 0.0);
        for _ in 0..500 {
            client.0.values.clear();
            for line in ["TOPK.RESERVE k 1 1 1 0.5", "TOPK.INCRBY k a 3", &attack] {
                client.run(line);
            }
            sum += client.numbers("TOPK.COUNT k b")[0];
        }
        // It takes 8 + 4 + 2 attempts on average, the last of which counts.
        assert!((sum / 500.0 - 87.0).abs() < 0.9, "{attack:.12}: {sum}");
    }
}

#[test]
fn a_decay_of_one_subtracts_increments_at_once() {
    let mut client = Client::new();
    client.run("TOPK.RESERVE k 3 1 1000 1");
    for (increments, counts) in [
        ("a 100000 b 0 b 60000", ["40000", "0"]),
        ("b 40000", ["0", "1"]),
        ("b 499 a 100000", ["99501", "0"]),
    ] {
        client.run(&format!("TOPK.INCRBY k {increments}"));
        assert_eq!(client.run("TOPK.COUNT k a b"), counts);
    }
}

#[test]
fn increments_that_take_too_many_draws_are_refused() {
    let mut client = Client::new();
    client.run("TOPK.RESERVE k 1 1 1000 0.9999999");
    client.run("TOPK.INCRBY k a 100000 b 10");
    let error = client.call("TOPK.INCRBY k b 100000").unwrap_err();
    assert!(error.to_string().contains("too large"));
}

#[test]
fn expelled_names_give_their_memory_back() {
    let mut client = Client::new();
    client.run("TOPK.RESERVE k 1 1 1 1");
    for length in 1..500 {
        let expelled = client.run(&format!("TOPK.ADD k {}", "x".repeat(length)));
        assert_eq!(expelled.concat(), "x".repeat(length - 1));
    }
    assert!(client.0.values[&b"k"[..]].allocated_bytes() < 2000);
}

#[test]
fn quantiles_are_close_and_closest_at_the_ends() {
    let mut client = Client::new();
    client.run("TDIGEST.CREATE k");
    client.run(&format!("TDIGEST.ADD k {}", words(scattered())));
    for fraction in [0.0, 0.001, 0.01, 0.25, 0.5, 0.9, 0.999, 1.0] {
        let (exact, bound) = (
            fraction * 20_000.0,
            2.0 + 1000.0 * fraction * (1.0 - fraction),
        );
        for line in [
            format!("TDIGEST.QUANTILE k {fraction}"),
            format!("TDIGEST.RANK k {exact}"),
        ] {
            assert!((client.numbers(&line)[0] - exact).abs() < bound, "{line}");
        }
    }
}

#[test]
fn a_single_observation_and_the_largest_floats_have_estimates() {
    for values in ["7".to_owned(), "1.7e308 -1.7e308 ".repeat(40)] {
        let mut client = Client::new();
        client.run("TDIGEST.CREATE k COMPRESSION 2");
        client.run(&format!("TDIGEST.ADD k {values}"));
        for line in [
            "TDIGEST.QUANTILE k 0.1 0.5 0.9",
            "TDIGEST.CDF k -1e308 7 1e308",
            "TDIGEST.TRIMMED_MEAN k 0 0.8",
        ] {
            let estimates = client.numbers(line);
            assert!(
                estimates.is_sorted() && estimates.iter().all(|it| it.is_finite()),
                "{line}"
            );
        }
    }
}
