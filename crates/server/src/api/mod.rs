//! The API port: data over HTTP/1.1, HTTP/2 and gRPC. `crates/server/docs/api.md` follows a request through it.
//!
//! Its connections run on the workers, and each request becomes ordinary commands of its ACL user.

mod address_list;
mod body;
mod caller;
mod connection;
pub mod console;
mod cors;
pub mod credentials;
mod dispatch;
mod error;
mod grpc;
mod json;
mod json_body;
mod operations;
mod port;
mod query;
mod response;
mod rest;
mod streams;
mod upstash;
mod wire;

use caller::Caller;
use connection::Connection;
use error::{ApiError, ErrorKind};
pub use port::ApiPort;
use response::Body;

type Request = hyper::Request<hyper::body::Incoming>;
type Response = hyper::Response<Body>;
