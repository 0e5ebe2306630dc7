//! Clients that write every data type through all nodes, and check what was acknowledged.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coterie_harness::{Cluster, Connection, Door, wait_until};

/// Writes, a read, and the last value in its reply. `#` stands for a number that is used once. A new type or effect belongs here.
#[rustfmt::skip]
const CASES: &[(&[&str], &str, &str)] = &[
    (&["SET string:# # EX 9000", "APPEND string:# x", "COPY string:# copy:#"], "GET copy:#", "#x"),
    (&["INCR counter:#", "INCR counter:#", "EVAL \"redis.call('INCR', KEYS[1])\" 1 counter:#"], "GET counter:#", "3"),
    (&["MULTI", "INCR left:#", "INCR right:#", "EXEC"], "GET right:#", "1"),
    (&["MSET one:# # two:# # three:# #"], "EXISTS one:# two:# three:#", "3"),
    (&["EVAL \"redis.call('INCR', KEYS[1]) redis.call('INCRBY', KEYS[2], 2)\" 2 up:# down:#"], "GET down:#", "2"),
    (&["SETRANGE page:# 999 x", "GETEX page:# EX 9000"], "STRLEN page:#", "1000"),
    (&["EVAL \"redis.call('SET', KEYS[1], ('x'):rep(999)) redis.call('DEL', KEYS[1]) redis.call('INCR', KEYS[1])\" 1 reused:#"], "GET reused:#", "1"),
    (&["SETBIT bits # 1"], "GETBIT bits #", "1"),
    (&["PFADD visitors:# a b"], "PFCOUNT visitors:#", "2"),
    (&["HSET hash # a", "HEXPIREAT hash 4000000000 FIELDS 1 #"], "HEXPIRETIME hash FIELDS 1 #", "4000000000"),
    (&["RPUSH list:# a # b c", "LTRIM list:# 1 2"], "LINDEX list:# 0", "#"),
    (&["SADD set #"], "SISMEMBER set #", "1"),
    (&["SADD members:# #", "COPY members:# copied:#"], "SISMEMBER copied:# #", "1"),
    (&["SETRANGE {#}long 5000 #", "RENAME {#}long {#}near", "RENAME {#}near far:#"], "GETRANGE far:# 5000 -1", "#"),
    (&["ZINCRBY ranks # #"], "ZSCORE ranks #", "#"),
    (&["GEOADD places:# 13 52 #"], "GEOSEARCH places:# FROMLONLAT 13 52 BYRADIUS 1 km", "#"),
    (&["XADD stream:# * a b", "XGROUP CREATE stream:# g 0", "XREADGROUP GROUP g c STREAMS stream:# >"], "XPENDING stream:# g", "1"),
    (&["JSON.SET json:# $ [1]", "JSON.ARRAPPEND json:# $ #"], "JSON.GET json:#", "[1,#]"),
    (&["BF.ADD bloom #"], "BF.EXISTS bloom #", "1"),
    (&["CF.ADD cuckoo #"], "CF.EXISTS cuckoo #", "1"),
    (&["CMS.INITBYDIM counts:# 8 2", "CMS.INCRBY counts:# a #"], "CMS.QUERY counts:# a", "#"),
    (&["TOPK.RESERVE top:# 1", "TOPK.ADD top:# #"], "TOPK.LIST top:#", "#"),
    (&["TDIGEST.CREATE digest:#", "TDIGEST.ADD digest:# #"], "TDIGEST.MAX digest:#", "#"),
    (&["TS.ADD series # 7"], "TS.RANGE series # #", "7"),
    (&["VADD vectors VALUES 2 1 # #"], "VISMEMBER vectors #", "1"),
    (&["ARSET array # #"], "ARGET array #", "#"),
];

#[derive(Default)]
struct Shared {
    next: AtomicUsize,
    acknowledged: Mutex<Vec<usize>>,
    errors: Mutex<Vec<String>>,
    has_ended: AtomicBool,
}

pub struct Load(Arc<Shared>, Vec<JoinHandle<()>>);

impl Load {
    pub fn start(cluster: &Cluster) -> Load {
        let mut load = Load(Arc::default(), Vec::new());
        load.resume(cluster);
        load
    }

    pub fn resume(&mut self, cluster: &Cluster) {
        self.0.has_ended.store(false, Relaxed);
        self.1.extend((0..cluster.len()).map(|node| {
            let (shared, door) = (self.0.clone(), cluster.door(node));
            thread::spawn(move || keep_writing(&shared, &door))
        }));
    }

    pub fn pause(&mut self) {
        self.0.has_ended.store(true, Relaxed);
        for writer in self.1.drain(..) {
            assert!(writer.join().is_ok() || thread::panicking());
        }
    }

    /// Waits until every case has been written once more.
    pub fn advance(&self) {
        let first = self.0.next.load(Relaxed);
        wait_until("writes of every type", || {
            assert_eq!(*self.0.errors.lock().unwrap(), [""; 0]);
            let done = self.0.acknowledged.lock().unwrap();
            (0..CASES.len()).all(|case| {
                done.iter()
                    .any(|it| *it >= first && it % CASES.len() == case)
            })
        });
    }

    /// Reads all acknowledged writes back.
    pub fn check(&self, client: &mut Connection) {
        let numbers = self.0.acknowledged.lock().unwrap().clone();
        for number in numbers {
            let (_, read, expected) = CASES[number % CASES.len()];
            let [read, expected] = [read, expected].map(|it| it.replace('#', &number.to_string()));
            let mut reply = client.run(&read);
            while let Some(last) = reply.items().pop() {
                reply = last;
            }
            assert_eq!(reply.text(), expected, "{read}");
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.pause();
    }
}

fn keep_writing(shared: &Shared, door: &Door) {
    let mut connection = None;
    while !shared.has_ended.load(Relaxed) {
        thread::sleep(Duration::from_millis(20));
        let Some(mut client) = connection.take().or_else(|| door.enter().ok()) else {
            continue;
        };
        let number = shared.next.fetch_add(1, Relaxed);
        let lines = CASES[number % CASES.len()].0;
        // As a pipeline, so that writes share records.
        let requests = lines.join("\r\n").replace('#', &number.to_string()) + "\r\n";
        if client.send(requests.as_bytes()).is_err() {
            continue;
        }
        let written = lines.iter().try_for_each(|line| {
            let (reply, _) = client.read_raw().ok()?;
            if reply.is_error("") {
                shared
                    .errors
                    .lock()
                    .unwrap()
                    .push(format!("{line}: {reply}"));
            }
            Some(())
        });
        if written.is_some() {
            shared.acknowledged.lock().unwrap().push(number);
            connection = Some(client);
        }
    }
}
