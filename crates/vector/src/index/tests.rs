//! Tests of an index through its public interface.
