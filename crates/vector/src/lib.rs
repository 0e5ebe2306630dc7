//! vector distances and nearest-neighbor indexes
