//! A table of values that runs commands without a server, and checks the contract of their type after each write.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion};

use crate::chunks::Chunk;
use crate::command::{Call, Error, Extent, Handler, Host, Outcome, Resources, Write, Writes};
use crate::{Change, Value};

const MEMORY_BYTES: usize = 256 << 20;

/// The key `string` counts as one of a core type. Other types must be [registered](crate::register).
#[derive(Default)]
pub struct Database {
    pub values: BTreeMap<Vec<u8>, Arc<dyn Value>>,
    pub settings: BTreeMap<String, String>,
    pub version: RespVersion,
    pub now_ms: u64,
    /// Saves time with large values.
    pub skips_checks: bool,
    /// Those of the last command.
    pub writes: Writes,
    /// The work that the last command has announced, in nanoseconds.
    pub work: Cell<usize>,
    heads: OnceCell<BTreeMap<Vec<u8>, Arc<dyn Value>>>,
    seed: Cell<u64>,
}

impl Database {
    /// Runs a command, and returns its encoded reply.
    pub fn run(&mut self, handler: Handler, arguments: &[impl AsRef<[u8]>]) -> Outcome<Vec<u8>> {
        let (request, mut out, mut writes) =
            (OwnedRequest::new(arguments), Vec::new(), Writes::default());
        self.heads.take();
        self.work.set(0);
        self.writes.clear();
        handler(&mut Call {
            request: request.request(),
            host: self,
            reply: &mut ReplyWriter::new(&mut out, self.version),
            writes: &mut writes,
        })?;
        writes
            .iter()
            .for_each(|(key, write)| self.write(key, write));
        self.writes = writes;
        Ok(out)
    }

    pub fn write(&mut self, key: &[u8], write: Write<'_>) {
        let (data_type, change) = match write {
            Write::Change(tag, change) => (tag.data_type().expect("a registered type"), change),
            Write::Delete => return drop(self.values.remove(key)),
            Write::Notify(..) => return,
        };
        let before = self
            .values
            .get(key)
            .filter(|_| !self.skips_checks)
            .map(|it| (it.clone(), it.encoded()));
        match change {
            Change::Put(bytes) => drop(
                self.values
                    .insert(key.into(), data_type.decode(bytes).expect("a value")),
            ),
            Change::Edit(edit) => {
                crate::edit(self.values.get_mut(key).expect("a key"), edit).expect("an edit")
            }
        }
        if self.skips_checks {
            return;
        }
        data_type
            .describe(change)
            .expect("a change that can be described");
        let (value, encoded) = (&self.values[key], self.values[key].encoded());
        assert!(
            encoded.len() <= value.encoded_bytes_max(),
            "the bound is too low"
        );
        assert!(
            data_type.decode(&encoded).expect("an encoding").encoded() == encoded,
            "decoding changes the value"
        );
        if let (Some((snapshot, old)), Change::Edit(edit)) = (before, change) {
            assert!(snapshot.encoded() == old, "an edit changes a snapshot");
            let mut replica = data_type.decode(&old).expect("an encoding");
            crate::edit(&mut replica, edit).expect("an edit that fits a replica");
            assert!(replica.encoded() == encoded, "a replica diverges");
        }
    }
}

impl Host for Database {
    fn get(&self, key: &[u8]) -> Outcome<Option<&dyn Value>> {
        match key {
            b"string" => Err(Error::WrongType),
            _ => Ok(self.values.get(key).map(|it| &**it)),
        }
    }

    fn get_linked(&self, key: &[u8], extent: Extent) -> Outcome<Option<&dyn Value>> {
        if self.get(key)?.is_none() || extent == Extent::Whole || self.skips_checks {
            return self.get(key);
        }
        let head = |(key, value): (&Vec<u8>, &Arc<dyn Value>)| {
            (
                key.clone(),
                value
                    .data_type()
                    .decode(&value.encoded_head())
                    .expect("a head"),
            )
        };
        Ok(Some(
            &*self
                .heads
                .get_or_init(|| self.values.iter().map(head).collect())[key],
        ))
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn random(&self) -> u64 {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self.seed.replace(self.seed.get() + 1))
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.settings.get(name).cloned()
    }
}

impl Resources for Database {
    fn load(&self, _: &mut dyn Iterator<Item = &Chunk>) -> Outcome {
        Ok(())
    }

    fn allow_work(&self, nanoseconds: usize) -> Outcome {
        self.work.update(|it| it.saturating_add(nanoseconds));
        Ok(())
    }

    fn allow_memory(&self, bytes: usize) -> Outcome {
        (bytes <= MEMORY_BYTES)
            .then_some(())
            .ok_or(Error::line("OOM"))
    }
}
