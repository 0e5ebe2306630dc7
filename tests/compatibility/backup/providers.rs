//! Buckets that throttle, lock or archive, or have no conditional writes.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use super::let_pass;
use super::relay::{Fault, Relay};
use super::store::Store;
use super::tool::{Backup, assert_fails, digest, server, write};

pub fn demands_and_hiccups_need_no_variables(store: &Store) {
    let (original, uploads) = (server(), AtomicUsize::new(0));
    let relay = Relay::start(store.site.port, move |head| match head {
        _ if !head.starts_with("PUT ") => None,
        _ if !head.contains("x-amz-checksum-") => Some(Fault::Error(
            400,
            "InvalidRequest Object Lock needs Content-MD5",
        )),
        _ if head.contains("if-none-match") => Some(Fault::Error(501, "NotImplemented")),
        _ => [
            Fault::Error(400, "RequestTimeout"),
            Fault::Error(503, "SlowDown"),
        ]
        .get(uploads.fetch_add(1, SeqCst))
        .copied(),
    });
    let backup = Backup::at("bucket/demanding", relay.port);
    write(&original, "SET key 1");
    backup.run("backup", &original);
    assert_eq!(backup.restored("restore"), digest(&original));
}

pub fn a_locked_generation_keeps_only_what_it_needs(store: &Store) {
    let (original, is_locked) = (server(), AtomicBool::new(true));
    let relay = Relay::start(store.site.port, move |head| {
        let deletes = head.starts_with("DELETE ") || head.contains("?delete");
        (deletes && is_locked.swap(false, SeqCst)).then_some(Fault::Error(403, "AccessDenied"))
    });
    let backup = Backup::at("bucket/locked", relay.port);
    for line in ["backup", "backup --full", "backup", "backup --full"] {
        backup.run(line, &original);
    }
    let_pass(Duration::from_secs(1));
    let output = backup.output("backup --keep 1s --full-every 1h", &original);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(3) && said.contains("Object Lock"),
        "{output:?}"
    );
    assert_eq!(backup.verified(&original), [2, 3, 4, 5]);
}

pub fn archived_objects_are_named_and_not_built_on(store: &Store) {
    let relay = Relay::start(store.site.port, |head| {
        head.starts_with("GET /bucket/archived/000001/upload-")
            .then_some(Fault::Error(403, "InvalidObjectState"))
    });
    let (original, backup) = (server(), Backup::at("bucket/archived", relay.port));
    write(&original, "SET key 1");
    backup.run("backup", &original);
    assert_fails(
        &backup.output("restore", &server()),
        &["archived/000001/", "the object is archived"],
    );
    assert_eq!(backup.run("backup", &original)["needs"], 2);
    assert_eq!(backup.restored("restore"), digest(&original));
}
