//! Counters, locks, transfers and queues of clients are exact, whatever happens to nodes and links.
//!
//! Each client repeats one kind of work at one node. Its replies are judged afterwards; an error may mean that a change was
//! made or not, unless the error says that it was not.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use coterie_harness::{
    Cluster, Connection, DEADLINE, Detection, Door, Link, Path, Reply, Setup, seed,
};

/// Errors after which nothing was done.
const REFUSALS: [&str; 4] = ["NOREPLICAS", "CLUSTERDOWN", "TRYAGAIN", "LOADING"];
const ACCOUNTS: usize = 4;
const MONEY: i64 = 100;
/// How long a fault lasts, and how long clients go on after it.
const FAULT: Duration = Duration::from_millis(700);

/// An increment that was answered: when, and the new value.
type Increment = (Range<Instant>, i64);

/// Replies that clients got, by kind of work.
#[derive(Default)]
struct Seen {
    increments: Vec<Increment>,
    /// Number of increments that may have been made.
    open_increments: i64,
    /// When somebody held the lock: from the reply on, until it was given back.
    held: Vec<Range<Instant>>,
    transfers: usize,
    /// Sums of all accounts that are not what they were.
    wrong_sums: Vec<i64>,
    pushed: BTreeSet<i64>,
    popped: Vec<i64>,
    /// Number of items that may have been taken.
    open_pops: usize,
}

/// Reads a number from a reply, whichever form it has.
fn number(reply: &Reply) -> Option<i64> {
    let text = || reply.text().parse().ok();
    reply.integer().or_else(text)
}

/// Returns why no single counter can have given these replies.
fn counter_violation(increments: &[Increment]) -> Option<String> {
    let mut by_end: Vec<&Increment> = increments.iter().collect();
    by_end.sort_by_key(|(time, _)| time.end);
    let mut by_start = by_end.clone();
    by_start.sort_by_key(|(time, _)| time.start);
    let (mut ended, mut highest) = (by_end.iter().peekable(), 0);
    let mut values = BTreeSet::new();
    for (time, value) in by_start {
        while let Some((_, before)) = ended.next_if(|(other, _)| other.end < time.start) {
            highest = highest.max(*before);
        }
        if *value <= highest {
            return Some(format!("{value} after {highest}"));
        }
        if !values.insert(*value) {
            return Some(format!("{value} twice"));
        }
    }
    None
}

/// Returns whether two clients held the lock at the same time.
fn is_held_twice(held: &[Range<Instant>]) -> bool {
    let mut held = held.to_vec();
    held.sort_by_key(|time| time.start);
    held.windows(2).any(|pair| pair[1].start < pair[0].end)
}

/// Returns what is wrong with what came out of a queue.
fn queue_violation(seen: &Seen, left: &[i64]) -> Option<String> {
    let out: Vec<i64> = seen.popped.iter().chain(left).copied().collect();
    let unique: BTreeSet<i64> = out.iter().copied().collect();
    if unique.len() < out.len() {
        return Some("an item came out twice".to_owned());
    }
    let lost = seen.pushed.difference(&unique).count();
    (lost > seen.open_pops).then(|| format!("{lost} items are lost, {} pops open", seen.open_pops))
}

/// A reply that says whether a change was made.
enum Answer {
    Made(Reply),
    Refused,
    Open,
}

struct Client {
    door: Door,
    connection: Option<Connection>,
    stop: Arc<AtomicBool>,
    next: Arc<AtomicU64>,
    seen: Arc<Mutex<Seen>>,
}

impl Client {
    fn is_over(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Sends a request, once.
    fn ask(&mut self, words: &[&str]) -> Answer {
        let open = self.connection.take().or_else(|| self.door.enter().ok());
        let Some(mut connection) = open else {
            std::thread::sleep(Duration::from_millis(5));
            return Answer::Refused;
        };
        let Ok(reply) = connection.try_call(words) else {
            return Answer::Open;
        };
        self.connection = Some(connection);
        match &reply {
            Reply::Error(_) if REFUSALS.iter().any(|error| reply.is_error(error)) => {
                Answer::Refused
            }
            Reply::Error(_) if reply.is_error("NOQUORUM") => Answer::Open,
            Reply::Error(text) => panic!("{words:?}: {}", String::from_utf8_lossy(text)),
            _ => Answer::Made(reply),
        }
    }

    /// Repeats a request that may be made twice until it is answered.
    fn insist(&mut self, words: &[&str]) -> Reply {
        let began = Instant::now();
        loop {
            if let Answer::Made(reply) = self.ask(words) {
                return reply;
            }
            assert!(began.elapsed() < DEADLINE, "{words:?}");
        }
    }

    fn unique(&self) -> u64 {
        self.next.fetch_add(1, Ordering::SeqCst)
    }

    fn count(&mut self) {
        let script = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "counter"];
        let is_scripted = self.unique().is_multiple_of(2);
        let start = Instant::now();
        let answer = match is_scripted {
            true => self.ask(&script),
            false => self.ask(&["INCR", "counter"]),
        };
        let mut seen = self.seen.lock().unwrap();
        match answer {
            Answer::Made(reply) => {
                let value = reply.integer().expect("a number");
                seen.increments.push((start..Instant::now(), value));
            }
            Answer::Refused => {}
            Answer::Open => seen.open_increments += 1,
        }
    }

    fn lock(&mut self) {
        let token = self.unique().to_string();
        let free = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
        let is_mine = match self.ask(&["SET", "lock", &token, "NX"]) {
            Answer::Made(reply) => reply.is_ok(),
            Answer::Refused => false,
            Answer::Open => self.insist(&["GET", "lock"]).text() == token,
        };
        let start = Instant::now();
        if is_mine {
            let seen_by_all = self.insist(&["GET", "lock"]);
            assert_eq!(seen_by_all.text(), token, "the lock was taken away");
            self.seen.lock().unwrap().held.push(start..Instant::now());
        }
        // Also if it may still be taken later.
        self.insist(&["EVAL", free, "1", "lock", &token]);
    }

    fn transfer(&mut self) {
        let from = self.unique() as usize % ACCOUNTS;
        let names = [from, (from + 1) % ACCOUNTS].map(|account| format!("{{bank}}{account}"));
        let [from, to] = names.each_ref().map(String::as_str);
        let balances = self.insist(&["MGET", "{bank}0", "{bank}1", "{bank}2", "{bank}3"]);
        let balances = balances.items();
        let sum: i64 = balances.iter().filter_map(number).sum();
        if sum != MONEY * ACCOUNTS as i64 {
            self.seen.lock().unwrap().wrong_sums.push(sum);
        }
        let Answer::Made(_) = self.ask(&["WATCH", from, to]) else {
            return;
        };
        // Watched keys are lost with the connection.
        let (Answer::Made(has), Answer::Made(gets)) =
            (self.ask(&["GET", from]), self.ask(&["GET", to]))
        else {
            self.connection = None;
            return;
        };
        let balance = |reply: &Reply| number(reply).expect("a balance");
        let changes = [
            vec![
                "SET".to_owned(),
                from.to_owned(),
                (balance(&has) - 1).to_string(),
            ],
            vec![
                "SET".to_owned(),
                to.to_owned(),
                (balance(&gets) + 1).to_string(),
            ],
        ];
        let Some(connection) = &mut self.connection else {
            return;
        };
        let mut all = vec![vec!["MULTI".to_owned()]];
        all.extend(changes);
        all.push(vec!["EXEC".to_owned()]);
        let mut last = None;
        for command in all {
            last = connection.try_call(&command).ok();
            if last.is_none() {
                break;
            }
        }
        match last {
            Some(Reply::Array(_)) => self.seen.lock().unwrap().transfers += 1,
            Some(_) => {}
            None => self.connection = None,
        }
    }

    fn queue(&mut self) {
        let item = self.unique() as i64;
        if let Answer::Made(_) = self.ask(&["RPUSH", "queue", &item.to_string()]) {
            self.seen.lock().unwrap().pushed.insert(item);
        }
        let answer = self.ask(&["LPOP", "queue"]);
        let mut seen = self.seen.lock().unwrap();
        match answer {
            Answer::Made(reply) => seen.popped.extend(number(&reply)),
            Answer::Refused => {}
            Answer::Open => seen.open_pops += 1,
        }
    }
}

fn stay_exact(link: Link, faults: &[fn(&mut Cluster)]) {
    let mut setup = Setup::new(3, link).flag("write-timeout-ms", "2000");
    setup.seed = seed();
    let mut cluster = Cluster::start(setup);
    let mut client = cluster.client(0);
    for account in 0..ACCOUNTS {
        assert!(
            client
                .run(&format!("SET {{bank}}{account} {MONEY}"))
                .is_ok()
        );
    }
    cluster.set_detection(Detection::Shortest);
    let (stop, next) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicU64::new(1)),
    );
    let seen = Arc::new(Mutex::new(Seen::default()));
    let work: [fn(&mut Client); 4] = [Client::count, Client::lock, Client::transfer, Client::queue];
    let clients: Vec<JoinHandle<()>> = (0..cluster.len())
        .flat_map(|node| work.map(|work| (node, work)))
        .map(|(node, work)| {
            let mut client = Client {
                door: cluster.door(node),
                connection: None,
                stop: stop.clone(),
                next: next.clone(),
                seen: seen.clone(),
            };
            std::thread::spawn(move || {
                while !client.is_over() {
                    work(&mut client);
                }
            })
        })
        .collect();
    for fault in faults {
        std::thread::sleep(FAULT);
        fault(&mut cluster);
    }
    std::thread::sleep(FAULT);
    cluster.wait_until_settled(cluster.len());
    cluster.set_detection(Detection::Generous);
    cluster.eventually(|| {
        let least = seen.lock().unwrap().least_done();
        let is_enough = least > 50 || clients.iter().any(|client| client.is_finished());
        is_enough
            .then_some(())
            .ok_or(format!("only {least} are done"))
    });
    stop.store(true, Ordering::SeqCst);
    clients
        .into_iter()
        .for_each(|client| client.join().expect("no panic"));
    judge(&cluster, &seen.lock().unwrap());
}

impl Seen {
    /// Returns how often the rarest kind of work was done.
    fn least_done(&self) -> usize {
        let least = self.increments.len().min(self.held.len());
        least.min(self.transfers).min(self.popped.len())
    }
}

fn judge(cluster: &Cluster, seen: &Seen) {
    println!(
        "{} increments ({} open), {} locks, {} transfers, {} items ({} pops open)",
        seen.increments.len(),
        seen.open_increments,
        seen.held.len(),
        seen.transfers,
        seen.popped.len(),
        seen.open_pops
    );
    assert!(seen.least_done() > 50);
    assert_eq!(counter_violation(&seen.increments), None);
    assert!(
        !is_held_twice(&seen.held),
        "two clients held the lock at once"
    );
    assert_eq!(seen.wrong_sums, Vec::<i64>::new(), "money was lost or made");
    let mut all = Vec::new();
    for node in 0..cluster.len() {
        let mut client = cluster.client(node);
        let count = number(&client.run("GET counter")).expect("a number");
        let made = seen.increments.len() as i64;
        assert!(
            (made..=made + seen.open_increments).contains(&count),
            "{count} instead of {made}, {} open",
            seen.open_increments
        );
        let left = client.run("LRANGE queue 0 -1").items();
        let left: Vec<i64> = left.iter().filter_map(number).collect();
        assert_eq!(queue_violation(seen, &left), None);
        all.push((count, left));
    }
    all.dedup();
    assert_eq!(all.len(), 1, "nodes answer differently");
}

fn pause(cluster: &Cluster, node: usize) {
    cluster.stop(node);
    std::thread::sleep(FAULT);
    cluster.cont(node);
}

fn cut(cluster: &Cluster, some: &[usize], others: &[usize]) {
    cluster.network().set_between(some, others, Path::CUT);
    std::thread::sleep(FAULT);
    cluster.network().heal();
}

#[test]
fn nodes_that_die_stop_and_freeze_change_no_result() {
    stay_exact(
        Link::Loopback,
        &[
            |cluster| cluster.kill(0),
            |cluster| cluster.restart(0),
            |cluster| pause(cluster, 1),
            |cluster| cluster.terminate(2),
            |cluster| cluster.restart(2),
            |cluster| {
                cluster.kill(1);
                cluster.restart(1);
            },
            |cluster| pause(cluster, 0),
        ],
    );
}

#[test]
fn links_that_are_cut_change_no_result() {
    stay_exact(
        Link::Network,
        &[
            |cluster| cut(cluster, &[0], &[1]),
            |cluster| cut(cluster, &[1], &[2]),
            |cluster| cut(cluster, &[0], &[1, 2]),
            |cluster| {
                cluster.network().set(1, 0, Path::CUT);
                std::thread::sleep(FAULT);
                cluster.network().heal();
            },
        ],
    );
}

/// Tests the checks themselves: they report what must not happen, and accept what may.
#[test]
fn what_is_not_exact_is_found() {
    let began = Instant::now();
    let time =
        |from: u64, to: u64| began + Duration::from_millis(from)..began + Duration::from_millis(to);
    let fine = [(time(0, 10), 2), (time(5, 8), 1), (time(11, 12), 3)];
    assert_eq!(counter_violation(&fine), None);
    for wrong in [
        vec![(time(0, 10), 1), (time(5, 8), 1)],
        vec![(time(0, 4), 2), (time(5, 8), 1)],
        vec![(time(0, 4), 7), (time(1, 8), 8), (time(9, 10), 8)],
    ] {
        assert!(counter_violation(&wrong).is_some(), "{wrong:?}");
    }
    assert!(!is_held_twice(&[time(5, 8), time(0, 4)]));
    assert!(is_held_twice(&[time(3, 8), time(0, 4)]));
    let seen = |pushed: &[i64], popped: &[i64], open_pops| Seen {
        pushed: pushed.iter().copied().collect(),
        popped: popped.to_vec(),
        open_pops,
        ..Seen::default()
    };
    assert_eq!(queue_violation(&seen(&[1, 2, 3], &[1], 1), &[3]), None);
    assert!(queue_violation(&seen(&[1, 2, 3], &[1], 0), &[3]).is_some());
    assert!(queue_violation(&seen(&[1, 2], &[1, 2], 0), &[2]).is_some());
}
