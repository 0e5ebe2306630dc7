//! The gRPC service of Coterie.
