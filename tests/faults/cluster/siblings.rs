//! Writes on both sides of a network partition become siblings, which each protocol can read and resolve.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};

use coterie_grpc::{CoterieClient, DeleteRequest, GetRequest, PutRequest, message};
use coterie_harness::api::Api;
use coterie_harness::{Cluster, DEADLINE, Link, Path, Reply, Setup};
use serde_json::{Value, json};
use tonic::transport::{Channel, Endpoint};

/// Each node has a network namespace of its own, where this port is free.
const API_PORT: u16 = 8080;

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Resp,
    Http,
    Grpc,
}

/// A client on the host of a node. Each protocol has its own keys.
struct Client<'c> {
    cluster: &'c Cluster,
    node: usize,
    protocol: Protocol,
}

impl Client<'_> {
    fn key(&self, name: &str) -> String {
        format!("{:?}-{name}", self.protocol)
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::new(self.cluster.address(self.node).ip(), API_PORT)
    }

    fn resp(&self, words: &[&str]) -> Reply {
        let reply = self.cluster.client(self.node).call(words);
        assert!(!reply.is_error(""), "{words:?}: {reply}");
        reply
    }

    fn http(&self, method: &str, path: &str, body: &str) -> Value {
        let (address, api) = (
            self.address(),
            Api::at(API_PORT).with("connection", "close"),
        );
        let request = api.encode(method, &format!("/api/v1/kv/{path}"), body.as_bytes());
        let connect = move || TcpStream::connect(address).unwrap();
        let mut stream = self.cluster.run_beside(self.node, connect);
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.write_all(&request).unwrap();
        let response = io::read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    fn grpc<T: Send + 'static>(
        &self,
        call: impl AsyncFnOnce(CoterieClient<Channel>) -> tonic::Result<tonic::Response<T>>
        + Send
        + 'static,
    ) -> T {
        let url = format!("http://{}", self.address());
        self.cluster.run_beside(self.node, move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(async move {
                let endpoint = Endpoint::from_shared(url).unwrap().timeout(DEADLINE);
                let client = CoterieClient::new(endpoint.connect_lazy());
                call(client).await.unwrap().into_inner()
            })
        })
    }

    /// Checks the values of a key, and returns their context.
    #[track_caller]
    fn expect(&self, name: &str, expected: &[&str]) -> String {
        let key = self.key(name);
        let (context, mut values): (String, Vec<String>) = match self.protocol {
            Protocol::Resp => {
                let reply = self.resp(&["SIBLINGS.GET", &key]).items();
                let values = reply[1].items();
                (reply[0].text(), values.iter().map(Reply::text).collect())
            }
            Protocol::Http => {
                let reply = self.http("GET", &key, "");
                let text = |value: &Value| value.as_str().unwrap().to_owned();
                let siblings = reply["siblings"].as_array().unwrap().iter();
                let values = siblings.map(|it| text(&it["value"])).collect();
                (text(&reply["context"]), values)
            }
            Protocol::Grpc => {
                let request = message!(GetRequest { key: key.into() });
                let reply =
                    self.grpc(async move |mut it: CoterieClient<Channel>| it.get(request).await);
                let values = reply
                    .siblings
                    .iter()
                    .map(|it| it.escape_ascii().to_string());
                (reply.context, values.collect())
            }
        };
        values.sort();
        assert_eq!(values, expected, "{} at node {}", self.key(name), self.node);
        context
    }

    fn put(&self, name: &str, context: &str, value: &'static str) {
        let key = self.key(name);
        match self.protocol {
            Protocol::Resp => _ = self.resp(&["SIBLINGS.SET", &key, context, value]),
            Protocol::Http => {
                let body = json!({ "value": value }).to_string();
                self.http("PUT", &format!("{key}?context={context}"), &body);
            }
            Protocol::Grpc => {
                let request = message!(PutRequest {
                    key: key.into(),
                    value: value.into(),
                    context: Some(context.into())
                });
                self.grpc(async move |mut it: CoterieClient<Channel>| it.put(request).await);
            }
        }
    }

    fn delete(&self, name: &str, context: &str) {
        let key = self.key(name);
        match self.protocol {
            Protocol::Resp => _ = self.resp(&["SIBLINGS.DEL", &key, context]),
            Protocol::Http => _ = self.http("DELETE", &format!("{key}?context={context}"), ""),
            Protocol::Grpc => {
                let request = message!(DeleteRequest {
                    key: key.into(),
                    context: Some(context.into())
                });
                self.grpc(async move |mut it: CoterieClient<Channel>| it.delete(request).await);
            }
        }
    }
}

fn write_on_both_sides(left: &Client<'_>, right: &Client<'_>) {
    left.put("cart", &left.expect("cart", &["first"]), "left");
    right.put("cart", &right.expect("cart", &["first"]), "right");

    left.put("deleted", &left.expect("deleted", &["first"]), "left");
    right.delete("deleted", &right.expect("deleted", &["first"]));

    left.resp(&["SET", &left.key("plain"), "left"]);
    right.resp(&["SET", &right.key("plain"), "right"]);

    // A client takes its context across the partition, to a node that lacks the value.
    left.put("carried", "", "left");
    right.put("carried", &left.expect("carried", &["left"]), "right");
}

#[test]
fn writes_on_both_sides_are_kept_until_a_client_resolves_them() {
    let setup = Setup::new(3, Link::Network).flag("api-port", &API_PORT.to_string());
    let cluster = &Cluster::start(setup.flag("partitions", "4"));
    cluster.set_policy("0", "consistency available conflicts siblings");
    cluster.wait_for_eventual_mode(true);
    let clients = [Protocol::Resp, Protocol::Http, Protocol::Grpc].map(|protocol| {
        [0, 1, 2].map(|node| Client {
            cluster,
            node,
            protocol,
        })
    });
    for [client, ..] in &clients {
        client.put("cart", "", "first");
        client.put("deleted", "", "first");
    }
    cluster.wait_until_replicas_agree(3);

    cluster.network().set_between(&[0, 1], &[2], Path::CUT);
    cluster.wait_until_seen_down(2);
    for [left, _, right] in &clients {
        write_on_both_sides(left, right);
    }
    cluster.network().heal();
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for client in clients.as_flattened() {
        client.expect("cart", &["left", "right"]);
        client.expect("plain", &["left", "right"]);
        client.expect("deleted", &["left"]);
        client.expect("carried", &["right"]);
    }

    for [reader, writer, _] in &clients {
        writer.put("cart", &reader.expect("cart", &["left", "right"]), "both");
    }
    cluster.wait_until_replicas_agree(3);
    for client in clients.as_flattened() {
        client.expect("cart", &["both"]);
    }
}
