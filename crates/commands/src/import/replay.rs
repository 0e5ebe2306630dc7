//! Replays the commands of an append-only file in a node that has no clients yet.

use std::sync::Arc;

use coterie_config::Config;
use coterie_engine::{Moment, Scope};
use coterie_executor::call::bytes_max;
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::pipeline::entry::execute;
use coterie_executor::reply::Status;
use coterie_executor::session::Session;
use coterie_executor::spec::{Categories, CommandSpec, Flags};
use coterie_executor::{Pipeline, table};
use coterie_feeds::redis_replication::dialect::Dialect;
use coterie_feeds::redis_replication::{is_repeated_add, samples, valkey_json};
use coterie_protocol::{DatabaseId, Request};
use coterie_store::effect::Effect;
use coterie_store::{Entry, Kind, element_effect};

use crate::dump::loader::{NotLoaded, wait_for_room};

/// The time at which an append-only file is replayed, 1971. Nothing may expire meanwhile, since a later command can still
/// extend it.
pub const LONG_AGO_MS: u64 = 31_536_000_000;
/// 2009, when Redis began. An earlier expiry was counted from [`LONG_AGO_MS`].
const BEFORE_REDIS_MS: u64 = 1_230_768_000_000;

/// Executes the commands of an append-only file at [`LONG_AGO_MS`], without limits of memory or size. The node's log can't
/// be replayed afterwards, as times in it go back and forth: a checkpoint has to follow.
pub struct Replay<'n> {
    node: &'n Arc<Node>,
    session: Session,
    config: Arc<Config>,
    /// Whether the snapshot before the commands says that Valkey has written them.
    pub is_of_valkey: bool,
    /// The dialect that the snapshot tells if Redis has written it.
    pub dialect: Dialect,
}

impl<'n> Replay<'n> {
    pub fn new(node: &'n Arc<Node>) -> Self {
        let address = || "file:0".to_owned();
        let client = Client::new(0, address(), address(), true, -1, node.now_ms());
        let mut config = Config::clone(&node.config.load());
        config.maxmemory = 0;
        config.slowlog_log_slower_than = -1;
        Replay {
            node,
            session: Session::new(client.into(), true),
            config: config.into(),
            is_of_valkey: false,
            dialect: Dialect::default(),
        }
    }

    /// Executes a command.
    ///
    /// # Errors
    /// The error that it is answered with.
    pub async fn run(&mut self, database: DatabaseId, request: Request<'_>) -> Result<(), String> {
        if is_repeated_add(request) {
            return Ok(());
        }
        let spec = table::find(request)
            .map_err(|error| error.to_string())?
            .spec;
        if spec.flags.contains(Flags::ADMIN) && !spec.flags.contains(Flags::WRITE) {
            return Err("ERR a file may not administer the server".to_owned());
        }
        self.node.engine.wait_for_memory().await;
        self.session.origin.database = database;
        let now_ms = self.time_for(spec, request, self.node.moment(&self.config).now_ms);
        let translated = match self.is_of_valkey {
            true => valkey_json::translate(request)
                .or_else(|| Dialect::VALKEY.translate(request, self.node)),
            false => self.dialect.translate(request, self.node),
        };
        self.session.origin.internal = translated.is_some();
        let requests = [translated.unwrap_or_else(|| request.into())];
        let pipeline = Pipeline::new(&requests).replayed(&self.config, now_ms);
        let replies = execute(self.node, &mut self.session, pipeline).await;
        let failed = replies
            .iter()
            .map(|it| samples::outcome(request, it))
            .find(|it| it.status != Status::Applied);
        match failed {
            Some(failed) => Err(String::from_utf8_lossy(failed.error().unwrap_or_default())
                .trim_end()
                .into()),
            None => Ok(()),
        }
    }

    /// Returns the time at which a command runs. Those of streams store times of delivery, which may not lie ahead, so they
    /// run as late as all their keys exist. So do the increments of time series, as when Redis loads the file.
    fn time_for(&self, spec: &CommandSpec, request: Request<'_>, now_ms: u64) -> u64 {
        if !spec.categories.contains(Categories::STREAM) && !samples::is_increment(request) {
            return LONG_AGO_MS;
        }
        let (store, database) = (self.node.engine.store(), self.session.origin.database);
        let expiry = |key: &[u8]| {
            let partition = store.lock(store.partition_of(key));
            partition.find(database, key, LONG_AGO_MS)?.expire_at()
        };
        let expiries = spec.keys.of(request).filter_map(expiry);
        expiries.fold(now_ms, u64::min)
    }
}

/// Counts from now the times to live that replayed commands have counted from [`LONG_AGO_MS`], as Redis would. Old
/// versions have logged such commands as they came, and scripts.
pub fn count_from_now(node: &Node) -> Result<(), NotLoaded> {
    let (engine, mut payload) = (&node.engine, Vec::new());
    let moment = Moment {
        now_ms: LONG_AGO_MS,
        ..node.moment(&node.config.load())
    };
    let shift = node.now_ms().saturating_sub(LONG_AGO_MS);
    for id in engine.store().ids() {
        let partition = engine.store().lock(id);
        let mut found = Vec::new();
        for database in partition.databases() {
            let entries = partition.keyspace(database).into_iter();
            for entry in entries.flat_map(|keyspace| keyspace.iter()) {
                note_relative(entry, |field, at| {
                    found.push((database, entry.key().to_vec(), field, at + shift));
                });
            }
        }
        drop(partition);
        for (database, key, field, at) in &found {
            let at = Some(*at);
            let effect = match field {
                None => Effect::ExpireAt { key, at },
                Some((kind, field, value)) => element_effect(*kind, key, (field, value, at)),
            };

            wait_for_room(engine.log(), bytes_max(&effect))?;
            let mut transaction = engine.begin(Scope::Partition(id), moment, &mut payload);
            transaction.apply(*database, &effect);
            transaction.commit();
        }
    }
    Ok(())
}

/// A field of a hash or a member of a set, with its value.
type Field = (Kind, Vec<u8>, Vec<u8>);

/// Notes the expiry of a key, and those of its fields with their values, that were counted from [`LONG_AGO_MS`].
fn note_relative(entry: &Entry, mut note: impl FnMut(Option<Field>, u64)) {
    let is_relative = |at: &u64| (LONG_AGO_MS..BEFORE_REDIS_MS).contains(at);
    if let Some(at) = entry.expire_at().filter(is_relative) {
        note(None, at);
    }
    // A value with expiring elements never becomes a stub.
    if entry.next_lapse().is_some() {
        entry.for_each_element(|field, value, at| {
            if let Some(at) = at.filter(is_relative) {
                note(Some((entry.kind(), field.to_vec(), value.to_vec())), at);
            }
        });
    }
}
