//! A real S3 server on loopback: SeaweedFS, with one bucket.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use coterie_harness::install::from_conda;
use coterie_harness::site::Site;
use coterie_harness::{command, free_port, wait_until};
use tempfile::TempDir;

use crate::operations::Node;

/// The tests look at the bucket with unsigned requests. The requests of `coterie-ctl` are signed, and checked.
const IDENTITIES: &str = r#"{"identities": [
    {"name": "anonymous", "actions": ["Admin"]},
    {"name": "writer", "credentials": [{"accessKey": "writer", "secretKey": "hidden"}], "actions": ["Read", "List", "Write"]},
    {"name": "reader", "credentials": [{"accessKey": "reader", "secretKey": "hidden"}], "actions": ["Read", "List"]}
]}"#;
const SERVICES: [&str; 4] = ["master", "volume", "filer", "s3"];

pub struct Store {
    pub site: Site,
    ports: [u16; 4],
    _process: Node,
    _directory: TempDir,
}

impl Store {
    pub fn start() -> Store {
        let directory = tempfile::tempdir().expect("a folder");
        fs::write(directory.path().join("s3.json"), IDENTITIES).expect("a file");
        // The program is not named after its package.
        let program = from_conda("COTERIE_TEST_WEED", "seaweedfs", "4.18");
        let mut weed = command(Path::new(&program).with_file_name("weed"));
        let line = "server -dir=. -ip=127.0.0.1 -master.peers=none -master.telemetry=false -master.volumeSizeLimitMB=256 \
                    -volume.max=100 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.config=s3.json \
                    -s3.localSocket=s3.sock -s3.port.iceberg=0";
        weed.args(line.split(' ')).current_dir(directory.path());
        // With an idle timeout, a connection that should close sometimes stays open until then.
        weed.arg("-s3.idleTimeout=0");
        // A master that has just started waits ten seconds before it creates a second volume.
        weed.env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
        // Each service also listens 10000 above its port, for gRPC.
        let ports = SERVICES.map(|service| {
            let port = free_port();
            weed.arg(format!("-{service}.port={port}"));
            port
        });
        let process = weed.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let store = Store {
            site: Site::at(ports[3]),
            ports,
            _process: Node(process.expect("SeaweedFS runs")),
            _directory: directory,
        };
        wait_until("SeaweedFS listens", || {
            TcpStream::connect(("127.0.0.1", store.site.port)).is_ok()
        });
        wait_until("SeaweedFS has the bucket", || {
            store.site.request("PUT", "/bucket").status == 200
        });
        store
    }

    /// Writes an empty object.
    pub fn put(&self, key: &str) {
        let answer = self.site.request("PUT", &format!("/bucket/{key}"));
        assert_eq!(answer.status, 200, "{answer:?}");
    }

    pub fn delete(&self, key: &str) {
        let answer = self.site.request("DELETE", &format!("/bucket/{key}"));
        assert_eq!(answer.status, 204, "{answer:?}");
    }

    /// Returns the first thousand keys with a prefix.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        self.keys_in(&format!("/bucket?list-type=2&prefix={prefix}"))
    }

    /// Returns the keys of the multipart uploads that are neither completed nor aborted.
    pub fn unfinished_uploads(&self) -> Vec<String> {
        self.keys_in("/bucket?uploads")
    }

    fn keys_in(&self, path: &str) -> Vec<String> {
        let listing = self.site.text(path);
        let keys = listing.split("<Key>").skip(1);
        let keys = keys.map(|it| it.split_once('<').expect("an end tag").0.to_owned());
        keys.filter(|it| !it.ends_with('/')).collect()
    }
}

impl Drop for Store {
    /// SeaweedFS has no option to put these sockets elsewhere.
    fn drop(&mut self) {
        for (service, port) in SERVICES.iter().zip(self.ports) {
            let port = port + 10_000;
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{service}-grpc-{port}.sock"));
        }
    }
}
