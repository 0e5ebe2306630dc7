//! secondary indexes and their queries
