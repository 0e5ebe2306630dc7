//! Server reflection, in both versions that clients use. All calls share the decoded descriptors.

use std::convert::Infallible;
use std::sync::LazyLock;

use hyper::{Request, Response};
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::{BoxFuture, Service as _};
use tonic_reflection::pb;
use tonic_reflection::server::Builder;

use super::PUBLIC_MESSAGE_MAX;

pub const V1: &str = pb::v1::server_reflection_server::SERVICE_NAME;
pub const V1_ALPHA: &str = pb::v1alpha::server_reflection_server::SERVICE_NAME;

/// The types of tonic's servers can't be named.
type Server = Box<dyn Fn(Request<Body>) -> BoxFuture<Response<Body>, Infallible> + Send + Sync>;

pub static SERVE_V1: LazyLock<Server> = LazyLock::new(|| -> Server {
    let server = services().build_v1().expect("valid descriptors");
    let server = server
        .accept_compressed(Gzip)
        .max_decoding_message_size(PUBLIC_MESSAGE_MAX);
    Box::new(move |request: Request<Body>| server.clone().call(request))
});

pub static SERVE_V1_ALPHA: LazyLock<Server> = LazyLock::new(|| -> Server {
    let server = services().build_v1alpha().expect("valid descriptors");
    let server = server
        .accept_compressed(Gzip)
        .max_decoding_message_size(PUBLIC_MESSAGE_MAX);
    Box::new(move |request: Request<Body>| server.clone().call(request))
});

fn services() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(coterie_grpc::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
