//! A cache in another database, which leaves the examples just enough memory for the data that they add.

use coterie_harness::Connection;
use coterie_sweep::ELEMENT_BYTES;

/// The size of a cached value, in bytes per element of the fixtures.
const VALUE: usize = ELEMENT_BYTES / 2;
/// The most that an example adds, and that a fixture takes with its indexes, in cached values.
const EXAMPLE: usize = 10;
const FIXTURE: usize = 30;

pub fn maxmemory(elements: usize) -> usize {
    (32 << 20) + 2 * FIXTURE * VALUE * elements
}

pub struct Cache {
    client: Connection,
    value_bytes: usize,
    /// Keys are numbers below this.
    keys: usize,
}

impl Cache {
    pub fn new(mut client: Connection, elements: usize) -> Cache {
        client.expect_ok("SELECT 1");
        Cache {
            client,
            value_bytes: VALUE * elements,
            keys: 0,
        }
    }

    /// Makes room for a fixture.
    pub fn make_room(&mut self) {
        self.remove(FIXTURE);
    }

    /// Adds keys until some are evicted, and then makes room for one example.
    pub fn fill(&mut self) {
        let mut expected = self.size();
        while self.size() == expected {
            for key in self.keys..self.keys + EXAMPLE {
                // These expire before any key of the examples, so they are evicted first.
                self.client.expect_ok(&format!("SET {key} x EX 90000"));
                let length = self
                    .client
                    .run(&format!("SETRANGE {key} {} x", self.value_bytes));
                assert!(length.integer().is_some(), "{length}");
            }
            self.keys += EXAMPLE;
            expected += EXAMPLE;
        }
        // The limit follows the size of the indexes with a delay.
        let indexes = self.client.info("search_used_memory_indexes") as usize;
        self.remove(EXAMPLE + indexes.div_ceil(self.value_bytes));
    }

    fn size(&mut self) -> usize {
        self.client.run("DBSIZE").integer().expect("a count") as usize
    }

    fn remove(&mut self, mut count: usize) {
        while count > 0 && self.keys > 0 {
            self.keys -= 1;
            let reply = self.client.run(&format!("DEL {}", self.keys));
            count -= reply.integer().expect("a count") as usize;
        }
        assert_eq!(self.client.run("WAIT 2 0").integer(), Some(2));
    }
}
