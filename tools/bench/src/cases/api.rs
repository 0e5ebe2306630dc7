//! Server CPU time of requests over HTTP and gRPC, of pages of items, and of compute functions.

use std::time::Duration;

use coterie_grpc::{GetRequest, PutRequest, message};
use prost::Message;

use crate::{
    cases::{Case, Entry, Settings, send_all},
    error::Result,
    generator::{Generator, Pacing, Until},
    group::Group,
    proc::{CpuTime, Others, count_usage},
    report::{Metric, OTHER_CPU, PACKETS, SWITCHES, Sample, compared, hint},
    server::{Contender, Durability, Product, Server},
    wire::{Wire, http_request},
    workload::{self, Expected, Random, Sequence, Template},
};

const GENERATOR_CPU: Metric = hint("generator CPU %", 0);
const PER_REQUEST: &[Metric] = &[
    compared("ops/s", 0),
    compared("server CPU us/op", 2),
    SWITCHES,
    PACKETS,
    GENERATOR_CPU,
    OTHER_CPU,
];
const PER_ITEM: &[Metric] = &[
    compared("items/s", 0),
    compared("server CPU us/item", 2),
    compared("switches/item", 3),
    compared("packets/item", 3),
    GENERATOR_CPU,
    OTHER_CPU,
];

const KEY: &str = match str::from_utf8(workload::KEY) {
    Ok(text) => text,
    Err(_) => panic!("the placeholder is text"),
};
const VALUE: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
/// The digest of `VALUE`.
const ETAG: &str = "1e841dae933ea302";
const CONNECTIONS: usize = 50;
const PAGE: u64 = 100;
const FEW_ITEMS: u64 = 1000;
const COMPUTED_ITEMS: u64 = 10_000;
const ITEM: &[u8] = br#"{"amount":3,"currency":"EUR"}"#;
const SUM: &[u8] =
    b"local sum = 0 for item in next_item do sum = sum + item.data.amount end return sum";

pub fn entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    for (suffix, nodes, place) in [
        ("", 1, "on one node"),
        ("-x3", 3, "at the leader of three nodes"),
    ] {
        for (name, loads) in key_loads() {
            let description = format!(
                "{} against unpipelined RESP, {place}; random keys, 64-byte values, {CONNECTIONS} connections",
                loads[1].label
            );
            entries.push(Entry::new(
                format!("api-{name}{suffix}"),
                description,
                move |settings| {
                    let keys = settings.many_keys;
                    Api::new(
                        Data::Keys,
                        nodes,
                        loads.clone().map(|load| Load { keys, ..load }).into(),
                    )
                },
            ));
        }
    }
    let page = format!(
        "{PAGE} items from a random range key over HTTP, out of --keys items against {FEW_ITEMS}"
    );
    entries.push(Entry::new("api-page", page, |settings| {
        let sizes = [FEW_ITEMS, settings.many_keys.max(PAGE)];
        Api::new(Data::Pages(sizes), 1, sizes.map(page_load).into())
    }));
    let compute = format!("a function sums a JSON field of {COMPUTED_ITEMS} items, over HTTP");
    entries.push(Entry::new("api-compute", compute, |_| {
        let line = format!("GET /items/{COMPUTED_ITEMS}?fn=sum");
        let load = Load::http(
            "sum",
            &line,
            "",
            Expected::Containing(r#"{"result":30000}"#, 1),
        );
        Api::new(Data::Computed, 1, vec![load])
    }));
    entries
}

/// One side of a comparison.
#[derive(Clone)]
struct Load {
    label: String,
    wire: Wire,
    template: Template,
    expected: Expected,
    /// The template's placeholder becomes a random number below this one.
    keys: u64,
}

impl Load {
    fn new(label: &str, wire: Wire, template: Template, expected: Expected) -> Self {
        Load {
            label: label.to_owned(),
            wire,
            template,
            expected,
            keys: 1,
        }
    }

    fn http(label: &str, line: &str, body: &str, expected: Expected) -> Self {
        Load::new(
            label,
            Wire::Http,
            Template::encoded(http_request(line, body)),
            expected,
        )
    }

    fn grpc(label: &str, path: &'static str, message: Vec<u8>, expected: Expected) -> Self {
        Load::new(
            label,
            Wire::Grpc { path, calls: 0 },
            Template::encoded(message),
            expected,
        )
    }
}

fn key_loads() -> [(&'static str, [Load; 2]); 4] {
    let has = |text| Expected::Containing(text, 1);
    let get = Load::new("RESP GET", Wire::Resp, Template::get(), has(VALUE));
    let set = Template::new(&["SET", KEY, VALUE].map(str::as_bytes));
    let set = Load::new("RESP SET", Wire::Resp, set, Expected::Ok);
    let http_get = Load::http("HTTP GET", &format!("GET /api/v1/kv/{KEY}"), "", has(VALUE));
    let body = format!(r#"{{"value":"{VALUE}"}}"#);
    let http_put = Load::http(
        "HTTP PUT",
        &format!("PUT /api/v1/kv/{KEY}"),
        &body,
        has("stored"),
    );
    let request = message!(GetRequest { key: KEY.into() }).encode_to_vec();
    let grpc_get = Load::grpc("gRPC Get", "/coterie.v1.Coterie/Get", request, has(VALUE));
    let request = message!(PutRequest {
        key: KEY.into(),
        value: VALUE.into()
    })
    .encode_to_vec();
    let grpc_put = Load::grpc("gRPC Put", "/coterie.v1.Coterie/Put", request, has(ETAG));
    [
        ("http-get", [get.clone(), http_get]),
        ("http-set", [set.clone(), http_put]),
        ("grpc-get", [get, grpc_get]),
        ("grpc-set", [set, grpc_put]),
    ]
}

fn page_load(items: u64) -> Load {
    let line = format!("GET /items/{items}?from={KEY}&limit={PAGE}");
    let expected = Expected::Containing(r#""range_key":"key:"#, PAGE as usize);
    Load {
        keys: items - PAGE + 1,
        ..Load::http(&format!("{items} items"), &line, "", expected)
    }
}

#[derive(Clone, Copy)]
enum Data {
    Keys,
    Pages([u64; 2]),
    Computed,
}

impl Data {
    fn write(self, server: &Server, keys: u64) -> Result<()> {
        // A partition key is named after the number of its items.
        let items = |count: u64| {
            let name = count.to_string();
            send_all(
                server,
                Sequence::of(&[b"HSET", name.as_bytes(), workload::KEY, ITEM], count),
            )
        };
        match self {
            Data::Keys => send_all(
                server,
                Sequence::of(&["SET", KEY, VALUE].map(str::as_bytes), keys),
            ),
            Data::Pages(sizes) => sizes.into_iter().try_for_each(items),
            Data::Computed => {
                items(COMPUTED_ITEMS)?;
                server
                    .control()?
                    .status(&[b"ITEM.FUNCTION", b"SET", b"sum", SUM])
            }
        }
    }
}

struct Api {
    data: Data,
    nodes: usize,
    loads: Vec<Load>,
    /// All loads go to the same servers.
    group: Option<Group>,
}

impl Api {
    fn new(data: Data, nodes: usize, loads: Vec<Load>) -> Self {
        Api {
            data,
            nodes,
            loads,
            group: None,
        }
    }
}

impl Case for Api {
    fn metrics(&self) -> &'static [Metric] {
        match self.data {
            Data::Computed => PER_ITEM,
            _ => PER_REQUEST,
        }
    }

    fn labels(&self) -> Vec<String> {
        self.loads.iter().map(|load| load.label.clone()).collect()
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        let mut launcher = settings.launcher.with_default_layout();
        launcher.has_api_port = true;
        let contender = Contender {
            product: Product::Coterie,
            durability: Durability::Everysec,
        };
        let group = self
            .group
            .insert(Group::start(&launcher, contender, self.nodes)?);
        group.settle(1)?;
        self.data
            .write(group.master_of(workload::KEY)?, settings.many_keys)
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        const PACING: Pacing = Pacing::Closed { pipeline: 1 };
        let (group, load) = (
            self.group.as_ref().expect("prepared"),
            &self.loads[contender],
        );
        let leader = group.master_of(workload::KEY)?;
        let port = match load.wire {
            Wire::Resp => leader.port(),
            _ => leader.control()?.port(&[b"CONFIG", b"GET", b"api-port"])?,
        };
        let (connections, per_request) = match self.data {
            Data::Computed => (1, COMPUTED_ITEMS),
            _ => (CONNECTIONS, 1),
        };
        let mut generator = Generator::connect(port, connections)?.speaking(load.wire);
        let mut workload = Random::new(load.template.clone(), load.keys, load.expected);
        let mut run = |seconds| -> Result<_> {
            let mut tally = generator.run(
                &mut workload,
                PACING,
                Until::Elapsed(Duration::from_secs_f64(seconds)),
            )?;
            tally.merge(&generator.drain()?);
            Ok(tally)
        };
        // The warm-up also builds the order index.
        run(settings.seconds / 4.0)?;

        let others = Others::watch(group.pids());
        let (usage, own_start) = (count_usage(group.pids()), CpuTime::of(std::process::id()));
        let tally = run(settings.seconds)?;
        let own_cpu = CpuTime::of(std::process::id()).since(own_start);
        let [cpu_us, switches, packets] = usage().per(tally.operations * per_request);
        Ok(vec![
            tally.per_second() * per_request as f64,
            cpu_us,
            switches,
            packets,
            100.0 * own_cpu.div_duration_f64(tally.elapsed),
            others.percent(),
        ])
    }
}
