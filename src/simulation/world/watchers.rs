//! Runs in which watchers apply events as `docs/guides/watch.md` describes them, and resume at random nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_executor::node::Node;
use coterie_feeds::changes::Keys;
use coterie_feeds::changes::watch::{Selection, Watcher};
use coterie_protocol::watch::{Event, EventType, Field, SNAPSHOT};
use coterie_protocol::{DatabaseId, Slot};
use futures_util::FutureExt;
use tokio::task::JoinHandle;

use super::World;
use super::workload::{EXPIRED_AFTER, TAGS, Workload, run};
use crate::simulation::judge::Call;
use crate::simulation::{Ms, one_in, one_of};

/// By key, the strings that a read returns, and the expiry.
type Data = BTreeMap<String, (Vec<String>, Option<u64>)>;

#[derive(Default)]
struct Value {
    /// A string is one element without a name.
    elements: BTreeMap<String, String>,
    expires_at: Option<u64>,
}

/// The state that a watcher keeps between its connections.
#[derive(Default)]
struct Cache {
    cursor: Option<String>,
    values: BTreeMap<String, Value>,
    is_synced: bool,
    /// Whether it had to start again after its first snapshot.
    was_reset: bool,
    wrong: Option<String>,
}

impl Cache {
    fn apply(&mut self, event: &Event) {
        use EventType::*;
        let text = |field| String::from_utf8_lossy(event.bytes(field)).into_owned();
        let (key, element, new) = (text(Field::Key), text(Field::Element), text(Field::Value));
        tracing::debug!("event {:?} {key} {element} {new:.40}", event.kind());
        let mut value = self.values.remove(&key).unwrap_or_default();
        match event.kind() {
            Set => {
                (value.elements, value.expires_at) =
                    ([(element, new)].into(), event.number(Field::ExpiresAt))
            }
            SetRange => {
                // Clients only append, so a gap or a repetition shows at once.
                let old = value.elements.entry(element).or_default();
                if event.number(Field::Offset) != Some(old.len() as u64) {
                    self.wrong.get_or_insert(format!(
                        "unequal: a watcher appends {new:.40} to {key} out of order"
                    ));
                }
                old.push_str(&new);
            }
            Expire | Persist => value.expires_at = event.number(Field::ExpiresAt),
            Delete | Expired => value.elements.clear(),
            HashSet | SetAdd | ListSet => drop(value.elements.insert(element, new)),
            HashDelete | HashExpired | SetRemove | SetExpired | ListRemove => {
                drop(value.elements.remove(&element))
            }
            ListRemoveRange => {
                let range = element..=text(Field::LastElement);
                value.elements.retain(|it, _| !range.contains(it));
            }
            Flush | Reset => {
                let slots = event.number(Field::Slot)..=event.number(Field::LastSlot);
                self.values.retain(|key, _| {
                    !slots.contains(&Some(u64::from(Slot::of(key.as_bytes()).number())))
                });
                if event.kind() == Reset {
                    self.was_reset |= std::mem::take(&mut self.is_synced);
                }
            }
            Synced => self.is_synced = true,
            other => panic!("no command causes {other:?}"),
        }
        if !value.elements.is_empty() {
            self.values.insert(key, value);
        }
    }

    fn data(&self) -> Data {
        let read = |(key, value): (&String, &Value)| {
            let strings = value
                .elements
                .iter()
                .map(|(name, it)| match is_unordered(key) {
                    true => format!("{name}{it}"),
                    false => it.clone(),
                });
            (key.clone(), (strings.collect(), value.expires_at))
        };
        self.values.iter().map(read).collect()
    }
}

fn is_unordered(key: &str) -> bool {
    key.starts_with("hash") || key.starts_with("set")
}

struct Client {
    keys: Keys,
    cache: Arc<Mutex<Cache>>,
    connection: Option<JoinHandle<()>>,
    away_until: Ms,
}

impl Client {
    fn new(number: usize, now: Ms) -> Client {
        let keys = match number % 4 {
            1 => Keys::Prefix(one_of(&["l", "hash", "text{a}"]).as_bytes().to_vec()),
            3 => Keys::One(b"log{b}".to_vec()),
            _ => Keys::All,
        };
        Client {
            keys,
            cache: Arc::default(),
            connection: None,
            away_until: now + random_range(0..800),
        }
    }

    fn check(&self, data: &Data) -> Result<(), String> {
        let cache = self.cache.lock();
        let own = cache.data();
        let expected = |key: &String| data.get(key).filter(|_| self.keys.contains(key.as_bytes()));
        match own
            .keys()
            .chain(data.keys())
            .find(|key| own.get(*key) != expected(key))
        {
            Some(key) => Err(format!(
                "unequal: a watcher has {key} as {:?}, not {:?}",
                own.get(key),
                expected(key)
            )),
            None if !cache.is_synced => {
                Err("stuck: a watcher is not told that it is synced".to_owned())
            }
            None => Ok(()),
        }
    }
}

impl World {
    /// Watchers follow during random faults.
    pub fn run_watchers(self, workload: Workload) -> Result<Vec<Call>, String> {
        self.watch_during(workload, |world, _| world.disturb(workload))
    }

    /// The node with most watchers is cut off, and logs writes that will be lost.
    pub fn run_isolated_watchers(self, workload: Workload) -> Result<Vec<Call>, String> {
        self.watch_during(workload, |world, elapsed| {
            if elapsed != 1000 {
                return;
            }
            for other in 1..world.machines.len() {
                for (from, to) in [(0, other), (other, 0)] {
                    world.network.path(from, to).cut_until = world.now + 500;
                }
            }
            for tag in TAGS {
                let commands = format!("SELECT 1;APPEND log{{{tag}}} lost,");
                world.send_client(0, |it| async move { drop(run(&it.node, &commands).await) });
            }
        })
    }

    /// Lets clients write and watch. `disturb` is called each millisecond with the elapsed time.
    fn watch_during(
        mut self,
        workload: Workload,
        disturb: impl Fn(&mut World, Ms),
    ) -> Result<Vec<Call>, String> {
        self.prepare(workload);
        self.heal()?;
        // Many watchers of one node share a reader.
        let mut clients = Vec::from_iter((0..one_of(&[2, 7])).map(|it| Client::new(it, self.now)));
        for elapsed in 0..1500 {
            for client in clients.iter_mut().filter(|_| one_in(400)) {
                client.connection.take().inspect(JoinHandle::abort);
                client.away_until = self.now + one_of(&[0, 0, 50, 600]);
            }
            if one_in(6) {
                self.send_write(workload);
            }
            disturb(&mut self, elapsed);
            self.connect(&mut clients)?;
            self.work(64)?;
        }
        self.judge_watchers(clients, workload)
    }

    /// Each watcher must end with the data that commands read.
    fn judge_watchers(
        mut self,
        mut clients: Vec<Client>,
        workload: Workload,
    ) -> Result<Vec<Call>, String> {
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        self.pass(EXPIRED_AFTER)?;
        let reading = self
            .running(0)
            .runtime
            .spawn(read_all(self.running(0).node.clone()));
        self.pass_until(|| reading.is_finished())?;
        let data = reading
            .now_or_never()
            .and_then(Result::ok)
            .expect("it has ended")?;
        while let Err(wrong) = clients.iter().try_for_each(|it| it.check(&data)) {
            if self.is_overdue() {
                return Err(wrong);
            }
            self.connect(&mut clients)?;
            self.pass(50)?;
        }
        self.connect(&mut clients)?;
        if !workload.is_short
            && !workload.has_swaps
            && clients.iter().any(|it| it.cache.lock().was_reset)
        {
            return Err(format!("wasteful: a watcher was reset, with {workload:?}"));
        }
        self.finish()
    }

    /// Connects the watchers that are due, mostly to the first node. Fails if one has seen something wrong.
    fn connect(&self, clients: &mut [Client]) -> Result<(), String> {
        for (number, client) in clients.iter_mut().enumerate() {
            client.cache.lock().wrong.take().map_or(Ok(()), Err)?;
            if self.now >= client.away_until
                && client
                    .connection
                    .as_ref()
                    .is_none_or(JoinHandle::is_finished)
            {
                let machine = &self.machines[one_of(&[0, random_range(0..self.machines.len())])];
                client.connection = machine.process.as_ref().map(|it| {
                    let watching =
                        watch(it.node.clone(), client.keys.clone(), client.cache.clone());
                    it.runtime.spawn(tracing::Instrument::instrument(
                        watching,
                        tracing::info_span!("watcher", number),
                    ))
                });
            }
        }
        Ok(())
    }
}

/// Applies pages until an error, which must be one that tells the client to resume.
async fn watch(node: Arc<Node>, keys: Keys, cache: Arc<Mutex<Cache>>) {
    let selection = Selection {
        database: DatabaseId(1),
        keys,
        account: None,
    };
    let cursor = cache
        .lock()
        .cursor
        .clone()
        .unwrap_or_else(|| SNAPSHOT.to_owned());
    tracing::debug!(cursor, "resumes");
    let error = match Watcher::open(&node, selection, cursor.as_bytes()).await {
        Ok(mut watcher) => loop {
            let page = match watcher.next().await {
                Ok(page) => page,
                Err(error) => break error,
            };
            let mut cache = cache.lock();
            page.events.iter().for_each(|it| cache.apply(it));
            cache.cursor = Some(page.cursor);
            if one_in(30) {
                return;
            }
        },
        Err(error) => error,
    };
    let line = String::from_utf8_lossy(&error.to_line()).into_owned();
    if !line.starts_with("CLUSTERDOWN") {
        cache.lock().wrong = Some(format!("disturbed: a watcher, by {line}"));
    }
}

async fn read_all(node: Arc<Node>) -> Result<Data, String> {
    let mut data = Data::new();
    for read in [
        "GET log@",
        "GET text@",
        "HGETALL hash@",
        "SMEMBERS set@",
        "LRANGE list@ 0 -1",
    ] {
        for tag in TAGS {
            let read = read.replace('@', &format!("{{{tag}}}"));
            let key = read.split(' ').nth(1).expect("a key");
            let mut strings = run(&node, &format!("SELECT 1;{read}")).await?;
            if key.starts_with("hash") {
                strings = strings.chunks(2).map(|it| it.concat()).collect();
            }
            if is_unordered(key) {
                strings.sort();
            }
            if !strings.is_empty() {
                let expiry = run(&node, &format!("SELECT 1;PEXPIRETIME {key}")).await?;
                data.insert(key.to_owned(), (strings, expiry[0].parse().ok()));
            }
        }
    }
    Ok(data)
}
