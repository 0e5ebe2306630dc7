//! Runs the bench's cases on JSON, search, arrays and vector sets with their peers, on a little generated data.

use std::{
    fs,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    path::{Path, PathBuf},
    process::Command,
};

use coterie_harness::{
    Program,
    install::{install_once, run},
};

use crate::bench::{PAGE, bench, is_empty, number, rows, text};

fn random(seed: u32) -> u8 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(seed) as u8
}

/// Returns an environment whose cache has random vectors, so that it needs no model.
fn peers() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let requirements = root.join("tools/bench/requirements.txt");
    let pins = fs::read_to_string(&requirements).unwrap();
    install_once("bench-peers", &pins, |directory| {
        let mut create = Command::new("python3");
        run(
            create.args(["-m", "venv"]).arg(directory),
            "python3 with venv is needed",
        );
        let mut pip = Command::new(directory.join("bin/pip"));
        pip.args([
            "install",
            "--quiet",
            "--no-compile",
            "faiss-cpu",
            "tantivy",
            "--constraint",
        ]);
        run(pip.arg(&requirements), "pip must reach the packages");
        let mut vectors = Vec::new();
        for vector in 0..600 {
            let elements = (0..384).map(|it| f32::from(random(vector * 384 + it) as i8));
            let norm = elements.clone().map(|it| it * it).sum::<f32>().sqrt();
            vectors.extend(elements.flat_map(|it| (it / norm).to_le_bytes()));
        }
        fs::write(directory.join("embeddings.f32"), vectors).unwrap();
    })
}

fn glosses() -> String {
    let words = ["red", "green", "dog", "cat", "bird", "the", "walk", "run"];
    let gloss = |number: u32| {
        let words = [0, 1, 2, 3].map(|it| words[usize::from(random(number * 4 + it) % 8)]);
        format!("{number} | {}\n", words.join(" "))
    };
    (0..10_000).map(gloss).collect()
}

/// Returns the output of a successful run, whose glosses are put into `root`.
fn measured(root: &Path, options: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::write(root.join("data.noun"), glosses()).unwrap();
    let mut command = bench(dir, &["--search-scale", "0.01", "--seconds", "0.02"]);
    for flag in [
        "log-segment-size=4mb",
        "write-timeout-ms=10000",
        "partitions=16",
    ] {
        command.arg(format!("--coterie-arg=--{flag}"));
    }
    command.arg("--redis-server").arg(Program::Redis8.path());
    command.args(options);
    command.arg("--wordnet").arg(root);
    let output = command.arg("--search-peers").arg(peers()).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    assert!(is_empty(dir));
    text(&output)
}

/// Returns the page after a run whose last option takes the repository.
fn rewritten(page: &str, options: &[&str]) -> String {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::create_dir_all(root.join("docs/reference")).unwrap();
    fs::write(root.join(PAGE), page).unwrap();
    measured(root, &[options, &[root.to_str().unwrap()]].concat());

    let page = fs::read_to_string(root.join(PAGE)).unwrap();
    assert!(!page.contains(root.to_str().unwrap()), "{page}");
    page
}

fn expect_figures(page: &str, titles: &[&str]) {
    for title in titles {
        let row = rows(page).into_iter().find(|it| it[0].starts_with(title));
        let last = row.expect(title).pop().unwrap();
        assert!(number(last.split(' ').next().unwrap()) > 0.0, "{page}");
    }
}

#[test]
fn one_command_replaces_only_its_section_of_the_page() {
    const BEFORE: &str =
        "# Benchmarks\n\n## JSON and search\n\nkept\n\n## JSON and search at 0.01 times the size\n";
    const AFTER: &str = "\n## JSON and search at 10 times the size\n\nkept\n";
    let page = rewritten(
        &[BEFORE, "old figures\n", AFTER].concat(),
        &["--write-search"],
    );
    assert!(page.starts_with(BEFORE) && page.ends_with(AFTER), "{page}");
    assert!(!page.contains("old figures"), "{page}");
    expect_figures(
        &page,
        &[
            "A phrase",
            "The top ten",
            "A facet",
            "KNN",
            "One node",
            "The leader",
            "A write and",
        ],
    );
}

#[test]
fn writes_of_unindexed_keys_are_measured_on_request() {
    let root = tempfile::tempdir().unwrap();
    let output = measured(root.path(), &["--case", "search-unindexed", "--markdown"]);
    let table = rows(&output);
    assert_eq!(table.len(), 4, "{output}");
    for row in &table[1..] {
        assert!(row[2..6].iter().all(|it| number(it) > 0.0), "{output}");
    }
}

#[test]
fn the_section_on_further_types_has_those_that_redis_has() {
    const BEFORE: &str = "# Benchmarks\n\n## JSON and search\n\nkept\n";
    let page = rewritten(BEFORE, &["--search-one-node", "--write-types"]);
    assert!(
        page.starts_with(BEFORE) && !page.contains("BF.ADD"),
        "{page}"
    );
    expect_figures(&page, &["`ARSET`", "`VADD`, `Q8`", "`VSIM`, `NOQUANT`"]);
}
