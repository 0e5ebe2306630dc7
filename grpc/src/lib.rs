//! The gRPC service of Coterie, generated from `proto/coterie.proto` without `protoc`.
//!
//! [`CoterieClient::new`] takes a `tonic::transport::Channel`, which needs tonic's feature `channel`.
//!
//! # Compatibility
//!
//! Later versions add fields and methods, and never reuse a field's number. Programs keep compiling, because all messages
//! are `#[non_exhaustive]`, and the methods of the server trait answer `UNIMPLEMENTED` by default. Build a message with
//! [`message!`], or assign to the fields of its default.

include!("generated/coterie.v1.rs");

pub use coterie_client::CoterieClient;

/// The encoded `FileDescriptorSet` of the service, for reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");

/// Builds a message whose other fields have their defaults, as in `message!(GetRequest { key: "city".into() })`.
#[macro_export]
macro_rules! message {
    ($name:path { $($field:ident: $value:expr),+ $(,)? }) => {{
        let mut message = <$name>::default();
        $(message.$field = $value;)+
        message
    }};
}
