//! URLs that are refused before anything is sent or written. The compatibility tier has a real bucket.

use std::fs;
use std::net::TcpListener;

use coterie_harness::{Cluster, free_port};

use super::tool::assert_fails;

#[test]
fn a_url_never_becomes_a_directory() {
    // Every address that the S3 client could use is this one.
    let port = free_port();
    let listener = TcpListener::bind(("127.0.0.1", port)).expect("a port");
    let endpoint = format!("http://127.0.0.1:{port}");
    let directory = tempfile::tempdir().expect("a folder");
    let no_keys = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];
    for (url, variables, words) in [
        ("gs://bucket/prefix", &[][..], "gs:// is not supported"),
        ("https://me:hidden@host/", &[], "https:// is not supported"),
        ("s3:/bucket/prefix", &[], "write the URL like"),
        ("s3://", &[], "write the URL like"),
        ("s3://me:hidden@bucket", &[], "write the URL like"),
        ("s3://bucket/a/../b", &[], "write the URL like"),
        ("s3://bucket", &no_keys, "there are no credentials"),
        (
            "s3://bucket",
            &[("AWS_ENDPOINT_URL", "127.0.0.1:1")],
            "must be a URL",
        ),
        (
            "s3://bucket",
            &[("AWS_MAX_ATTEMPTS", "0")],
            "must be a number",
        ),
    ] {
        for line in ["backup", "backup --list", "restore"] {
            let mut ctl = Cluster::ctl_command();
            ctl.args(line.split(' ')).arg(url).current_dir(&directory);
            ctl.args(["--address", &format!("127.0.0.1:{port}")]);
            ctl.env_clear().envs([
                ("AWS_ENDPOINT_URL", &*endpoint),
                ("AWS_METADATA_ENDPOINT", &endpoint),
                ("AWS_EC2_METADATA_DISABLED", "true"),
                ("AWS_ACCESS_KEY_ID", "me"),
                ("AWS_SECRET_ACCESS_KEY", "hidden"),
            ]);
            let output = ctl.envs(variables.iter().copied()).output();
            let text = assert_fails(&output.expect("coterie-ctl runs"), words);
            assert!(!text.contains("hidden"), "{text}");
        }
    }
    assert_eq!(fs::read_dir(&directory).expect("a folder").count(), 0);
    listener.set_nonblocking(true).expect("a socket");
    assert!(listener.accept().is_err(), "a connection was made");
}
