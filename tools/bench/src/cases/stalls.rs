//! Latency of small GETs while another client runs one long command.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::{
    cases::{
        Case, Entry, Settings,
        commands::{HSET, LPUSH, SADD, SET, XADD, ZADD},
        labels, send_all,
    },
    error::Result,
    generator::{Generator, Pacing, Until},
    proc::{peak_resident, resident},
    report::{Metric, Sample, compared, hint},
    server::{Contender, Durability},
    workload::{Expected, KEY, Random, Sequence, Template, Words, value},
};

const METRICS: &[Metric] = &[
    compared("GET p99 ms", 2),
    compared("GET longest ms", 1),
    compared("command ms", 1),
    hint("peak growth MB", 0),
];
const RATE: f64 = 5000.0;
const POOL: usize = 200;
/// GETs are measured for this long after the command, too: it may leave work behind.
const AFTERMATH: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum Work {
    /// The first request is sent once for each key, and then the second one once.
    Command(Words, Words),
    /// All keys expire in the same millisecond.
    Expiry,
    /// A SET of 100 bytes for each key.
    LargeValue,
}

pub fn entries() -> Vec<Entry> {
    let commands: [(Words, Words); 9] = [
        (SET, &[b"FLUSHALL"]),
        (HSET, &[b"DEL", b"hash"]),
        (LPUSH, &[b"LTRIM", b"list", b"0", b"9"]),
        (LPUSH, &[b"LRANGE", b"list", b"0", b"-1"]),
        (LPUSH, &[b"COPY", b"list", b"copy"]),
        (XADD, &[b"XTRIM", b"stream", b"MAXLEN", b"10"]),
        (ZADD, &[b"ZREMRANGEBYRANK", b"zset", b"10", b"-1"]),
        (SADD, &[b"SUNIONSTORE", b"copy", b"set"]),
        (SADD, &[b"SMEMBERS", b"set"]),
    ];
    let entry = |name: &str, what: &str, work| {
        let description =
            format!("{RATE} GETs a second from a pool of {POOL} connections beside {what}");
        Entry::new(format!("stall-{name}"), description, move |settings| {
            Stall {
                contenders: settings.contenders(&[Durability::None], Durability::Everysec),
                work,
            }
        })
    };
    let mut entries = Vec::from(commands.map(|(fill, words)| {
        let name = String::from_utf8_lossy(words[0]).to_lowercase();
        entry(
            &name,
            &String::from_utf8_lossy(&words.join(&b' ')),
            Work::Command(fill, words),
        )
    }));
    entries.push(entry("expiry", "the expiry of all keys", Work::Expiry));
    entries.push(entry(
        "value",
        "one SET of 100 bytes times --keys",
        Work::LargeValue,
    ));
    entries
}

struct Stall {
    contenders: Vec<Contender>,
    work: Work,
}

impl Case for Stall {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        labels(&self.contenders)
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let (server, keys) = (
            settings.launcher.start(self.contenders[contender])?,
            settings.many_keys,
        );
        let (mut control, mut generator) =
            (server.control()?, Generator::connect(server.port(), POOL)?);
        let mut gets = Random::new(Template::get(), keys, Expected::Answer);
        // Connections are accepted in order.
        server.control()?.status(&[b"PING"])?;
        let command: &[&[u8]] = match self.work {
            Work::Command(fill, words) => {
                send_all(&server, Sequence::of(fill, keys))?;
                words
            }
            Work::LargeValue => &[b"SET", b"large", &value(100 * keys as usize)],
            Work::Expiry => {
                let due = SystemTime::now() + Duration::from_micros(5 * keys);
                let due_ms = due
                    .duration_since(SystemTime::UNIX_EPOCH)
                    .unwrap_or_default()
                    .as_millis()
                    .to_string();
                send_all(
                    &server,
                    Sequence::of(&[b"SET", KEY, b"x", b"PXAT", due_ms.as_bytes()], keys),
                )?;
                std::thread::sleep(due.duration_since(SystemTime::now()).unwrap_or_default());
                &[b"DBSIZE"]
            }
        };

        let (is_over, before) = (AtomicBool::new(false), resident(server.pid()).total);
        let (tally, took) = std::thread::scope(|scope| {
            let took = scope.spawn(|| {
                let began = Instant::now();
                let took = control.discard(command).map(|()| began.elapsed());
                std::thread::sleep(AFTERMATH);
                is_over.store(true, Ordering::Release);
                took
            });
            let tally = generator.run(
                &mut gets,
                Pacing::Fixed { rate: RATE },
                Until::Set(&is_over),
            );
            (tally, took.join().expect("sending does not panic"))
        });
        let mut tally = tally?;
        tally.merge(&generator.drain()?);
        let growth = peak_resident(server.pid()).saturating_sub(before);
        Ok(vec![
            tally.milliseconds_at(0.99),
            tally.milliseconds_at(1.0),
            took?.as_secs_f64() * 1e3,
            growth as f64 / 1e6,
        ])
    }
}
