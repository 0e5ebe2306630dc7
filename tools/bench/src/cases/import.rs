//! Time and memory of loading an RDB file that Redis has saved.

use std::{process::Command, time::Instant};

use crate::{
    cases::{Case, Entry, Settings, commands::ITEM, expect_keys, send_all},
    error::{Context, Error, Result},
    proc::{on_cpus, peak_resident, process_cpu, resident},
    report::{Metric, Sample, compared},
    server::{Contender, Durability, Product, Server},
    workload::{KEY, Sequence, Words},
};

const METRICS: &[Metric] = &[
    compared("load s", 2),
    compared("server CPU s", 2),
    compared("peak MiB", 0),
    compared("final MiB", 0),
];

/// Commands that make keys, each with its share of ten keys.
type Mix = &'static [(Words, u64)];

const STRING: Words = &[b"SET", KEY, ITEM];
const STRINGS: Mix = &[(STRING, 10)];
#[rustfmt::skip]
const MIXED: Mix = &[
    (STRING, 6),
    (&[b"HSET", b"hash:000000000000", b"name", KEY, b"city", b"Lisbon", b"visits", b"17", b"plan", b"yearly",
        b"mail", KEY, b"since", b"1700000000", b"theme", b"dark", b"language", b"pt"], 1),
    (&[b"RPUSH", b"list:000000000000", KEY, b"login", b"search", b"4711", b"view", b"cart", b"pay", b"logout"], 1),
    (&[b"SADD", b"set:000000000000", KEY, b"red", b"green", b"blue", b"small", b"large", b"new", b"sale"], 1),
    (&[b"ZADD", b"zset:000000000000", b"1", KEY, b"2.5", b"ana", b"30", b"bo", b"41", b"cy", b"59", b"dee",
        b"265", b"eli", b"358", b"fay", b"979", b"gus"], 1),
];

pub fn entries() -> Vec<Entry> {
    let files = [
        ("strings", "strings of 64 bytes", STRINGS),
        (
            "mixed",
            "60 % strings; hashes, lists, sets and sorted sets of 8",
            MIXED,
        ),
    ];
    let ways = [
        ("start", "a start beside an RDB file", false),
        (
            "import",
            "coterie-ctl import of an RDB file, against Redis' start",
            true,
        ),
    ];
    let mut entries = Vec::new();
    for (way, how, is_by_tool) in ways {
        for (name, what, mix) in files {
            let make = move |settings: &Settings| Import {
                // Valkey cannot load the files of recent versions of Redis.
                contenders: settings
                    .contenders(&[Durability::None], Durability::Everysec)
                    .into_iter()
                    .filter(|it| it.product != Product::Valkey)
                    .collect(),
                mix,
                is_by_tool,
                source: None,
            };
            entries.push(Entry::new(
                format!("rdb-{way}-{name}"),
                format!("{how}: {what}"),
                make,
            ));
        }
    }
    entries
}

struct Import {
    contenders: Vec<Contender>,
    mix: Mix,
    is_by_tool: bool,
    /// The killed server whose directory has the file.
    source: Option<Server>,
}

impl Import {
    fn keys(&self, settings: &Settings) -> impl Iterator<Item = (Words, u64)> {
        let tenth = settings.many_keys.div_ceil(10);
        (self.mix.iter()).map(move |(words, share)| (*words, share * tenth))
    }
}

impl Case for Import {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        let products = self.contenders.iter();
        products.map(|it| it.product.name().to_owned()).collect()
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        let mut source = settings.launcher.start(self.contenders[0])?;
        for (words, count) in self.keys(settings) {
            send_all(&source, Sequence::of(words, count))?;
        }
        source.control()?.status(&[b"SAVE"])?;
        source.kill();
        self.source = Some(source);
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let (launcher, mut contender) = (&settings.launcher, self.contenders[contender]);
        let source = self.source.as_ref().expect("the case is prepared");
        let file = source.directory().join("dump.rdb");
        if contender.product == Product::Redis {
            // With an append-only file, it would not look at the RDB file.
            contender.durability = Durability::None;
        }
        let (server, time) = if self.is_by_tool && contender.product == Product::Coterie {
            let server = launcher.start(contender)?;
            let mut tool = Command::new(launcher.coterie.with_file_name("coterie-ctl"));
            tool.arg("import").arg(file);
            tool.args(["--address", &format!("127.0.0.1:{}", server.port())]);
            let began = Instant::now();
            let output = on_cpus(launcher.cpus.as_deref(), || tool.output())?;
            let output = output.context(format!("starting {:?}", tool.get_program()))?;
            if !output.status.success() {
                return Err(Error::Refused(
                    String::from_utf8_lossy(&output.stderr).into(),
                ));
            }
            (server, began.elapsed())
        } else {
            launcher.start_beside(contender, &file)?
        };
        let mebibytes = |bytes| bytes as f64 / f64::from(1 << 20);
        let sample = vec![
            time.as_secs_f64(),
            process_cpu(server.pid()).as_secs_f64(),
            mebibytes(peak_resident(server.pid())),
            mebibytes(resident(server.pid()).total),
        ];
        expect_keys(&server, self.keys(settings).map(|(_, count)| count).sum())?;
        Ok(sample)
    }
}
