//! Chooses between the replies of Redis 8 and Redis 7.0, by the setting `redis-version`.

use coterie_protocol::text::DoubleFormat;

use super::Node;

impl Node {
    /// Returns whether commands that later versions have changed behave as in Redis 7.0.
    pub fn acts_as_redis_7_0(&self) -> bool {
        self.config.load().redis_version.is_before_7_2()
    }

    /// Returns the format of floating-point numbers in replies.
    pub fn doubles(&self) -> DoubleFormat {
        self.config.load().redis_version.doubles()
    }
}
