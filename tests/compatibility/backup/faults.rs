//! Buckets that are forbidden, full or slow, and runs that are interrupted or concurrent.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use coterie_harness::{Server, free_port, wait_until};

use super::relay::{Fault, Relay};
use super::store::Store;
use super::tool::{Backup, assert_fails, digest, server, write};

/// A backup that each scenario adds to, and must leave intact.
struct Scene {
    store: Store,
    original: Server,
    backup: Backup,
}

const LOCATION: &str = "bucket/prefix";

#[test]
fn faults_never_damage_a_backup() {
    let (store, original) = (Store::start(), server());
    let backup = Backup::at(LOCATION, store.site.port);
    write(&original, "DEBUG POPULATE 1000");
    backup.run("backup", &original);
    let scene = Scene {
        store,
        original,
        backup,
    };
    scene.refusals_are_explained();
    scene.a_refused_manifest_leaves_no_upload();
    scene.retries_are_bounded();
    scene.a_lost_answer_to_the_manifest_is_no_failure();
    scene.an_unconfirmed_generation_keeps_its_files();
    for held in ["/functions ", "/MANIFEST "] {
        scene.the_faster_of_two_runs_wins(held);
    }
    scene.write_a_value_of_two_parts();
    scene.a_full_bucket_is_left_as_it_was();
    scene.a_killed_upload_is_no_generation();
    scene.a_broken_download_is_resumed();
}

impl Scene {
    /// Returns the same backup behind a relay, which lasts as long as the first value.
    fn relayed(
        &self,
        choose: impl Fn(&str) -> Option<Fault> + Send + Sync + 'static,
    ) -> (Relay, Backup) {
        let relay = Relay::start(self.store.site.port, choose);
        let backup = Backup::at(LOCATION, relay.port);
        (relay, backup)
    }

    /// Runs a backup that must fail with these phrases, and leave no object.
    #[track_caller]
    fn fails(&self, backup: &Backup, variable: Option<(&str, &str)>, phrases: &[&str]) {
        let before = self.store.keys("");
        let output = backup
            .command("backup", &self.original)
            .envs(variable)
            .output();
        assert_fails(&output.expect("coterie-ctl runs"), phrases);
        assert_eq!(self.store.keys(""), before);
    }

    /// Checks that the backup has so many generations, and no other uploads.
    #[track_caller]
    fn assert_has(&self, generations: u64) {
        let expected = Vec::from_iter(1..=generations);
        assert_eq!(self.backup.verified(&self.original), expected);
        let keys = self.store.keys("");
        let uploads = keys.iter().filter_map(|it| it.split('/').nth(2));
        let uploads = BTreeSet::from_iter(uploads.filter(|it| *it != "MANIFEST"));
        assert_eq!(uploads.len(), expected.len(), "{uploads:?}");
    }

    fn generations(&self) -> u64 {
        let keys = self.store.keys("");
        keys.iter().filter(|it| it.ends_with("/MANIFEST")).count() as u64
    }

    fn refusals_are_explained(&self) {
        let wrong = ("AWS_SECRET_ACCESS_KEY", "hidden too");
        self.fails(
            &self.backup,
            Some(wrong),
            &["access is denied", "SignatureDoesNotMatch"],
        );
        let reader = ("AWS_ACCESS_KEY_ID", "reader");
        self.fails(
            &self.backup,
            Some(reader),
            &["access is denied", "Nothing was added"],
        );
        let absent = Backup::at("absent/prefix", self.store.site.port);
        self.fails(&absent, None, &["the bucket does not exist"]);
        let nobody = Backup::at(LOCATION, free_port());
        self.fails(&nobody, None, &["unreachable", "Connection refused"]);
    }

    fn a_refused_manifest_leaves_no_upload(&self) {
        let denied = Fault::Error(403, "AccessDenied");
        let (_relay, backup) = self.relayed(move |it| puts(it, "/MANIFEST ").then_some(denied));
        self.fails(&backup, None, &["access is denied", "Nothing was added"]);
    }

    fn retries_are_bounded(&self) {
        for (fault, limit, phrase) in [
            (Fault::Error(503, "SlowDown"), "60s", "overloaded"),
            (Fault::Silence, "200ms", "too slow"),
        ] {
            let attempts = Arc::new(AtomicUsize::new(0));
            let count = attempts.clone();
            let (_relay, backup) = self.relayed(move |_| {
                count.fetch_add(1, SeqCst);
                Some(fault)
            });
            self.fails(&backup, Some(("AWS_READ_TIMEOUT", limit)), &[phrase]);
            assert!(attempts.load(SeqCst) <= 3, "{attempts:?}");
        }
        // Each request fails once.
        let seen = Mutex::new(BTreeSet::new());
        let (_relay, backup) = self.relayed(move |request| {
            let is_new = seen
                .lock()
                .expect("a lock")
                .insert(request.lines().next().map(str::to_owned));
            is_new.then_some(Fault::Error(503, "SlowDown"))
        });
        backup.run("backup", &self.original);
        self.assert_has(2);
    }

    fn a_lost_answer_to_the_manifest_is_no_failure(&self) {
        let before = self.generations();
        let (_relay, backup) =
            self.relayed(|it| puts(it, "/MANIFEST ").then_some(Fault::CutAnswer(0)));
        backup.run("backup", &self.original);
        self.assert_has(before + 1);
    }

    fn an_unconfirmed_generation_keeps_its_files(&self) {
        let (before, is_sent) = (self.generations(), AtomicBool::new(false));
        let (_relay, backup) = self.relayed(move |request| {
            is_sent.fetch_or(puts(request, "/MANIFEST "), SeqCst);
            is_sent.load(SeqCst).then_some(Fault::CutAnswer(0))
        });
        assert_fails(
            &backup.output("backup", &self.original),
            &["has not confirmed"],
        );
        self.assert_has(before + 1);
    }

    /// Holds one run up at the upload of a file, while another one runs.
    fn the_faster_of_two_runs_wins(&self, held: &'static str) {
        let (before, is_held) = (self.generations(), Arc::new(AtomicBool::new(false)));
        let hold = is_held.clone();
        let (_relay, backup) = self.relayed(move |request| {
            if puts(request, held) {
                hold.store(true, SeqCst);
                wait_until("the other run has ended", || !hold.load(SeqCst));
            }
            None
        });
        let slower = backup.command("backup", &self.original).spawn();
        let slower = slower.expect("coterie-ctl runs");
        wait_until("the run is held up", || is_held.load(SeqCst));
        write(&self.original, "INCR races");
        self.backup.run("backup", &self.original);
        is_held.store(false, SeqCst);
        let output = slower.wait_with_output().expect("its end");
        assert_fails(&output, &["another run has added", "Nothing was added"]);
        self.assert_has(before + 1);
        assert_eq!(self.backup.restored("restore"), digest(&self.original));
    }

    fn write_a_value_of_two_parts(&self) {
        // Random bytes can't be compressed.
        let mut value = vec![0; 9 << 20];
        rand::fill(&mut value[..]);
        let reply = self
            .original
            .connect()
            .call(&[&b"SET"[..], b"large", &value]);
        assert_eq!(reply.text(), "OK");
    }

    fn a_full_bucket_is_left_as_it_was(&self) {
        let full = Fault::Error(403, "QuotaExceeded");
        let (_relay, backup) = self.relayed(move |it| puts(it, "partNumber=2").then_some(full));
        self.fails(&backup, None, &["the bucket is full", "Nothing was added"]);
        assert_eq!(self.store.unfinished_uploads(), [""; 0]);
    }

    fn a_killed_upload_is_no_generation(&self) {
        let (before, keys) = (self.generations(), self.store.keys("").len());
        let (_relay, backup) =
            self.relayed(|it| puts(it, "partNumber=2").then_some(Fault::Silence));
        let killed = backup.command("backup", &self.original).spawn();
        let mut killed = killed.expect("coterie-ctl runs");
        wait_until("part of it is uploaded", || {
            self.store.keys("").len() > keys && !self.store.unfinished_uploads().is_empty()
        });
        killed.kill().expect("a process");
        killed.wait().expect("its end");
        assert_eq!(self.backup.verified(&self.original).last(), Some(&before));
        self.backup.run("backup", &self.original);
        self.assert_has(before + 1);
    }

    /// The large object breaks off more often than a request is attempted.
    fn a_broken_download_is_resumed(&self) {
        let (_relay, backup) = self.relayed(|_| Some(Fault::CutAnswer(2 << 20)));
        let target = server();
        let mut restore = backup.command("restore", &target);
        let output = restore
            .env("AWS_MAX_ATTEMPTS", "1")
            .output()
            .expect("coterie-ctl runs");
        assert!(output.status.success(), "{output:?}");
        assert_eq!(digest(&target), digest(&self.original));
    }
}

fn puts(request: &str, text: &str) -> bool {
    request.starts_with("PUT ") && request.contains(text)
}
