//! Tests of the page's figures, and that the README agrees with them.

use std::{fs, path::Path};

use super::*;
use crate::report::{Metric, compared};

fn committed(file: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    fs::read_to_string(root.join(file)).unwrap()
}

/// Returns the cells of the tables in a text.
fn cells(text: &str) -> Vec<Vec<&str>> {
    let rows = text.lines().filter_map(|line| line.strip_prefix("| "));
    rows.map(|row| row.split('|').map(str::trim).collect())
        .collect()
}

/// Returns the cells that follow a title in a section of the page.
fn row<'a>(page: &'a str, heading: &str, title: &str) -> Vec<&'a str> {
    let section = page.split("\n## ").find(|it| it.starts_with(heading));
    let mut rows = cells(section.expect(heading)).into_iter();
    rows.find(|row| row[0] == title).expect(title).split_off(1)
}

#[test]
fn the_readme_has_the_figures_of_the_page() {
    let (readme, page) = (committed(README), committed(PAGE));
    let (_, headline, _) = split_at_markers(&readme).expect("the markers");
    let table = cells(headline);
    assert_eq!(table[0][1..5], row(&page, "One node", "Request")[..4]);
    assert_eq!(table[0][1..6], row(&page, "Three nodes", "Request")[..5]);
    assert!(table.len() > 2, "{headline}");
    for line in &table[2..] {
        let (heading, title) = line[0].split_once(": ").unwrap();
        assert_eq!(line[1..5], row(&page, heading, title)[..4], "{}", line[0]);
        let follower = match heading {
            "One node" => "",
            _ => row(&page, heading, title)[4],
        };
        assert_eq!(line[5], follower, "{}", line[0]);
    }

    let prose = headline.lines().filter(|line| !line.starts_with('|'));
    let numbers: Vec<&str> = prose
        .flat_map(str::split_whitespace)
        .map(|word| word.trim_end_matches([',', '.', ')']))
        .filter(|word| word.starts_with(|c: char| c.is_ascii_digit()))
        .collect();
    let bytes = row(
        &page,
        "Memory",
        "Bytes per 16-byte key with a 32-byte value",
    );
    let waits = ["shut down", "killed"].map(|fate| row(&page, "Failover", fate)[1]);
    assert_eq!(numbers, [&bytes[..3], &waits].concat());
}

/// Returns a run of only the case get-p1, in which Valkey is the faster peer with a log and Redis without.
fn run_with(coterie_cpu: f64) -> Run {
    const METRICS: &[Metric] = &[compared("ops/s", 0), compared("server CPU us/op", 2)];
    let contenders = [
        ("Redis, no persistence", 1.0),
        ("Redis, everysec", 4.0),
        ("Valkey, no persistence", 1.5),
        ("Valkey, everysec", 3.0),
        ("Coterie, everysec", coterie_cpu),
    ];
    let samples = |(label, cpu): (&str, f64)| (label.to_owned(), vec![vec![123_456.0, cpu]]);
    Run {
        command: String::new(),
        facts: Vec::new(),
        outcomes: vec![Outcome {
            case: "get-p1".into(),
            description: String::new(),
            metrics: METRICS,
            contenders: contenders.map(samples).into(),
            subjects: 1,
        }],
        without: Vec::new(),
        keys: 1,
        tier_mib: 1,
        tier_memory_mib: 1,
        is_trial: true,
    }
}

#[test]
fn a_ratio_is_the_cost_divided_by_that_of_the_faster_peer() {
    let run = run_with(2.0);
    let row = run.one_node("get-p1", "GET").unwrap();
    assert_eq!(row, ["GET", "2.00", "4.00", "3.00", "0.67", "123,000"]);
    assert_eq!(run.against_volatile("get-p1").unwrap(), "2.00");
}

#[test]
fn headings_name_the_versions() {
    let mut run = run_with(2.0);
    run.facts = vec![
        ("coterie".into(), "coterie 0.1.10 (commit 557912ec)".into()),
        ("redis-server".into(), "Redis server v=8.8.0 bits=64".into()),
    ];
    let header = run.compared_header("Request");
    assert_eq!(header[1..4], ["Coterie 0.1.10", "Redis 8.8.0", "Valkey"]);
}

#[test]
fn nothing_is_written_if_a_figure_is_missing() {
    let root = tempfile::tempdir().unwrap();
    let readme = [BEGIN, "old\n", END].concat();
    fs::write(root.path().join(README), &readme).unwrap();
    fs::create_dir_all(root.path().join("docs/reference")).unwrap();
    for (cpu, case) in [(f64::NAN, "case get-p1"), (2.0, "case set-p1")] {
        let error = write(root.path(), &run_with(cpu)).unwrap_err().to_string();
        assert!(error.contains(case), "{error}");
    }
    assert!(!root.path().join(PAGE).exists());
    assert_eq!(
        fs::read_to_string(root.path().join(README)).unwrap(),
        readme
    );
}

#[test]
fn the_cases_of_the_page_exist() {
    let names = cases(&[]);
    assert_eq!(crate::cases::select(&names).unwrap().len(), names.len());
}

#[test]
fn the_command_names_no_paths() {
    let arguments = "--write-page . --coterie=/a/b --rounds 5 --dir /c --coterie-arg=--threads=2";
    assert_eq!(
        command(arguments.split(' ').map(OsString::from)),
        "coterie-bench --write-page DIR --coterie PATH --rounds 5 --dir DIR --coterie-arg=--threads=2"
    );
}

#[test]
fn figures_have_three_digits() {
    let texts = [0.567, 4.321, 13.44, 389.4, 1_234_567.0].map(figures::rounded);
    assert_eq!(texts, ["0.57", "4.32", "13.4", "389", "1,230,000"]);
}

#[test]
fn the_section_on_scaling_has_each_case_and_keeps_the_next_section() {
    const METRICS: &[Metric] = &[compared("CPU us/op", 2), crate::report::PACKETS];
    const KEPT: &str = "\n## Scaling, simulated\n\nkept\n";
    let cases = crate::cases::select(&["sharded-*".to_owned()]).unwrap();
    let outcome = |it: &crate::cases::Entry| Outcome {
        case: it.name.clone(),
        description: String::new(),
        metrics: METRICS,
        contenders: vec![
            ("Redis".to_owned(), vec![vec![20.0, 2.0]]),
            ("Coterie".to_owned(), vec![vec![30.0, 2.5]]),
        ],
        subjects: 1,
    };
    let run = Run {
        outcomes: cases.iter().map(outcome).collect(),
        ..run_with(1.0)
    };
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("docs/reference")).unwrap();
    fs::write(
        root.path().join(PAGE),
        format!("# Benchmarks\n\n## Scaling\n\nold\n{KEPT}"),
    )
    .unwrap();
    scaling::write(root.path(), &run).unwrap();
    let page = sections::read(root.path()).unwrap();
    assert!(page.ends_with(KEPT) && !page.contains("\nold"), "{page}");
    assert_eq!(page.matches("1.50").count(), cases.len(), "{page}");
    assert_eq!(row(&page, "Scaling", "`GET`, 12 nodes")[3], "2.50 (2.00)");
}
