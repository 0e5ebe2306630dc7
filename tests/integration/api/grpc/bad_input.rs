//! Malformed, large, slow and late calls, and the services that need no password.

use bytes::Bytes;
use coterie_grpc::{self as pb, message};
use coterie_harness::DEADLINE;
use coterie_harness::api::{self, Api};
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tonic::Code::{self, DeadlineExceeded, InvalidArgument, ResourceExhausted, Unimplemented};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;

use super::{Client, channel, fails, get, ok, put};

const PUT: &str = "coterie.v1.Coterie/Put";

fn prefixed(flag: u8, message: &[u8]) -> Vec<u8> {
    [
        &[flag][..],
        &(message.len() as u32).to_be_bytes()[..],
        message,
    ]
    .concat()
}

fn whole(bytes: &[u8]) -> Body {
    Body::new(Full::new(Bytes::copy_from_slice(bytes)))
}

fn stalled(bytes: &[u8]) -> Body {
    let first = Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(bytes)));
    Body::new(StreamBody::new(
        stream::iter([first]).chain(stream::pending()),
    ))
}

/// Makes a call without tonic's client, which sends only valid messages and enforces deadlines itself.
async fn call(
    api: &Api,
    method: &str,
    headers: &[(&str, &str)],
    body: Body,
) -> Result<Bytes, Status> {
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", api.port))
        .await
        .unwrap();
    let handshake = hyper::client::conn::http2::handshake::<_, _, Body>(
        TokioExecutor::new(),
        TokioIo::new(socket),
    );
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let mut request = hyper::Request::post(format!("{}/{method}", api.url()))
        .header("content-type", "application/grpc");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let exchange = async {
        let (head, body) = sender
            .send_request(request.body(body).unwrap())
            .await
            .unwrap()
            .into_parts();
        if let Some(status) = Status::from_header_map(&head.headers) {
            return Err(status);
        }
        let body = BodyExt::collect(body).await.unwrap();
        assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
        Ok(body.to_bytes())
    };
    tokio::time::timeout(DEADLINE, exchange).await.unwrap()
}

#[tokio::test]
async fn bad_calls_are_refused_and_change_nothing() {
    let (server, api) = api::server(&[]);
    let mut redis = server.connect();
    let valid = prefixed(0, &put("k", "v").encode_to_vec());
    malformed(&api, &valid).await;

    // This is above tonic's default limit.
    let sized = |bytes: usize| {
        message!(pb::PutRequest {
            key: "large".into(),
            value: vec![0_u8; bytes].into()
        })
    };
    let mut plain = Client::new(channel(&api));
    ok(plain.put(sized(5 << 20)).await);
    redis.expect_ok("CONFIG SET api-max-body-size 100000");
    for mut client in [plain.clone().send_compressed(Gzip), plain] {
        ok(client.put(sized(99_000)).await);
        fails(
            client.put(sized(300_000)).await,
            ResourceExhausted,
            "api-max-body-size",
        );
        assert_eq!(ok(client.get(get("large")).await).value.len(), 99_000);
    }

    redis.expect_ok("CONFIG SET api-request-timeout-ms 1000");
    let reflection = "grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    let (slow, silent) = tokio::join!(
        call(&api, PUT, &[], stalled(&valid)),
        call(&api, reflection, &[], stalled(&[0]))
    );
    fails(slow, DeadlineExceeded, "api-request-timeout-ms");
    assert!(silent.unwrap().is_empty());
    assert_eq!(redis.run("EXISTS k").integer(), Some(0));
    redis.expect_ok("CONFIG SET api-request-timeout-ms 60000");

    redis.expect_ok("CLIENT PAUSE 600000 WRITE");
    fails(
        call(&api, PUT, &[("grpc-timeout", "20m")], whole(&valid)).await,
        DeadlineExceeded,
        "may still take effect",
    );
    redis.expect_ok("CLIENT UNPAUSE");
    call(&api, PUT, &[("grpc-timeout", "99999999H")], whole(&valid))
        .await
        .unwrap();

    redis.expect_ok("CONFIG SET requirepass secret");
    fails(
        call(&api, PUT, &[], stalled(&valid)).await,
        Code::Unauthenticated,
        "",
    );
    public_services(&api).await;
}

async fn malformed(api: &Api, valid: &[u8]) {
    let gzip = Some(("grpc-encoding", "gzip"));
    for (header, body, code, part) in [
        (None, Vec::new(), InvalidArgument, "exactly one"),
        (None, valid.repeat(2), InvalidArgument, "exactly one"),
        (None, vec![0, 255, 255, 255, 255], InvalidArgument, "length"),
        (
            None,
            prefixed(0, b"\x0a\x05k"),
            InvalidArgument,
            "malformed",
        ),
        (
            None,
            prefixed(0, &[0x7b; 10_000]),
            InvalidArgument,
            "recursion",
        ),
        (
            None,
            prefixed(0, &b"\x0a\0".repeat(2000)),
            InvalidArgument,
            "too many fields",
        ),
        (
            None,
            prefixed(0, b"\x08\x01"),
            Code::Internal,
            "PutRequest.key",
        ),
        (None, prefixed(1, b"x"), InvalidArgument, "grpc-encoding"),
        (gzip, prefixed(1, b"x"), InvalidArgument, "not valid gzip"),
        (
            Some(("grpc-encoding", "zstd")),
            valid.to_vec(),
            Unimplemented,
            "gzip",
        ),
        (
            Some(("grpc-timeout", "soon")),
            valid.to_vec(),
            InvalidArgument,
            "grpc-timeout",
        ),
        (
            Some(("grpc-timeout", "0n")),
            valid.to_vec(),
            DeadlineExceeded,
            "Nothing was done",
        ),
    ] {
        fails(
            call(api, PUT, header.as_slice(), whole(&body)).await,
            code,
            part,
        );
    }
    for method in ["coterie.v1.Coterie/Other", "other.Service/Put", ""] {
        fails(
            call(api, method, &[], whole(valid)).await,
            Unimplemented,
            "",
        );
    }
    let over_http1 = api
        .with("content-type", "application/grpc")
        .post(&format!("/{PUT}"), valid);
    over_http1.expect_error(415, "HTTP/2");
}

async fn public_services(api: &Api) {
    const CHECK: &str = "grpc.health.v1.Health/Check";
    const SERVING: &[u8] = b"\x08\x01";
    const LIST_SERVICES: &[u8] = b"\x3a\0";
    assert_eq!(
        call(api, CHECK, &[], whole(&prefixed(0, b"")))
            .await
            .unwrap(),
        prefixed(0, SERVING)
    );
    fails(
        call(api, CHECK, &[], stalled(&[0, 0, 1, 0, 0])).await,
        Code::OutOfRange,
        "too large",
    );
    for version in ["v1", "v1alpha"] {
        let method = format!("grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let listed = call(api, &method, &[], whole(&prefixed(0, LIST_SERVICES)))
            .await
            .unwrap();
        assert!(String::from_utf8_lossy(&listed).contains("coterie.v1.Coterie"));
    }
}
