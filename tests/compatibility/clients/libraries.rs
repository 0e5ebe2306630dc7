//! redis-py and ioredis.

use coterie_harness::{Cluster, Link, Server, Setup};

use super::packages::{node_script, python_script, run_application, run_script};

#[test]
fn redis_py() {
    for protocol in ["2", "3"] {
        let mut server = Server::subject();
        let mut command = python_script("application.py");
        command.args([&server.url(5), protocol]);
        run_application(&mut server, &mut command);
    }
}

#[test]
fn redis_py_restricted() {
    for protocol in ["2", "3"] {
        let mut server = Server::subject();
        let mut command = python_script("restricted.py");
        command.args([&server.url(5), protocol]);
        run_application(&mut server, &mut command);
    }
}

#[test]
fn redis_py_listeners() {
    for protocol in ["2", "3"] {
        let mut server = Server::subject();
        let mut command = python_script("listeners.py");
        command.args([&server.url(5), protocol]);
        run_application(&mut server, &mut command);
    }
}

#[test]
fn ioredis() {
    for protocol in ["2", "3"] {
        let mut server = Server::subject();
        let mut command = node_script("application.mjs");
        command.args([&server.url(6), protocol]);
        run_application(&mut server, &mut command);
    }
}

#[test]
fn redis_py_cluster() {
    for protocol in ["2", "3"] {
        let mut server = Server::cluster_of_one();
        let mut command = python_script("cluster.py");
        command.args([&server.port().to_string(), protocol]);
        run_application(&mut server, &mut command);
    }
}

#[test]
fn ioredis_cluster() {
    for protocol in ["2", "3"] {
        let mut server = Server::cluster_of_one();
        let mut command = node_script("cluster.mjs");
        command.args([&server.port().to_string(), protocol]);
        run_application(&mut server, &mut command);
    }
}

/// When a client asks every master for something without keys, each key is counted once.
#[test]
fn masters_share_what_has_no_key() {
    // More nodes than replicas: a node does not have every partition.
    let cluster = Cluster::start(Setup::new(4, Link::Loopback).flag("redirect", "moved"));
    let port = cluster.address(0).port().to_string();
    for protocol in ["2", "3"] {
        for mut script in [python_script("masters.py"), node_script("masters.mjs")] {
            run_script(script.args([&port, protocol, "4"]), |_| false);
        }
    }
}
