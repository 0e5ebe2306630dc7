//! Server reflection, in both versions that clients use.

use std::convert::Infallible;

use hyper::{Request, Response};
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::{BoxFuture, Service as _};
use tonic_reflection::pb;
use tonic_reflection::server::Builder;

use super::PUBLIC_MESSAGE_MAX;

pub const V1: &str = pb::v1::server_reflection_server::SERVICE_NAME;
pub const V1_ALPHA: &str = pb::v1alpha::server_reflection_server::SERVICE_NAME;

pub fn v1(request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
    let server = services()
        .build_v1()
        .expect("generated descriptors are valid");
    server
        .accept_compressed(Gzip)
        .max_decoding_message_size(PUBLIC_MESSAGE_MAX)
        .call(request)
}

pub fn v1_alpha(request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
    let server = services()
        .build_v1alpha()
        .expect("generated descriptors are valid");
    server
        .accept_compressed(Gzip)
        .max_decoding_message_size(PUBLIC_MESSAGE_MAX)
        .call(request)
}

fn services() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(coterie_grpc::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
