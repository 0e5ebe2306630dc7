//! Rebuilds module values in another database from their events, as `docs/guides/watch.md` describes them.

use coterie_harness::{Connection, Server};
use coterie_protocol::watch::{Event, EventType, Field};

use super::{Watcher, run_all, summary};

/// The databases are compared after each line. No name or value has a space.
const CHANGES: &str = r#"VADD v VALUES 2 0 2 a NOQUANT SETATTR [1]; VADD v VALUES 2 -4 0 b NOQUANT; VADD v VALUES 2 1 0 c NOQUANT
VADD v VALUES 2 8 0 a NOQUANT; VSETATTR v b [2]; VREM v c
VSETATTR v a ""
ARINSERT a p q r s t; ARSET a 18446744073709551614 last
ARDELRANGE a 1 2; ARDEL a 4; ARSEEK a 77
TS.CREATE t RETENTION 9000 LABELS room hall floor 1; TS.MADD t 10 1.5 t 30 -2 t 20 1e100 t 40 4; TS.INCRBY t 1 TIMESTAMP 40
TS.DEL t 20 30; TS.ALTER t RETENTION 8000 DUPLICATE_POLICY MAX LABELS room attic
TS.CREATE sums; TS.CREATERULE t sums AGGREGATION sum 100 5
TS.DELETERULE t sums
JSON.SET j $ '{"a":[1,2,3],"b":true}'; JSON.SET j $.c 7; JSON.DEL j $.b; JSON.ARRINSERT j $.a 1 9"#;

const READS: &str = "VRANGE v - +; VEMB v a; VEMB v b; VGETATTR v a; VGETATTR v b; ARSCAN a 0 18446744073709551614; ARNEXT a; \
    TS.RANGE t - +; JSON.GET j";
const SERIES_FIELDS: [&str; 5] = [
    "retentionTime",
    "chunkSize",
    "duplicatePolicy",
    "labels",
    "rules",
];

/// Changes values of every type on an empty server, checks their events, and returns them.
pub(super) fn rebuild(server: &Server) -> Vec<Event> {
    let (client, copy) = (&mut server.connect(), &mut server.connect());
    copy.expect_ok("SELECT 1");
    let mut watcher = Watcher::new("");
    let mut all = watcher.catch_up(client);
    for lines in CHANGES.lines() {
        run_all(client, lines);
        assert_ne!(contents(copy), contents(client), "{lines}");
        let events = watcher.catch_up(client);
        replay(copy, &events);
        assert_eq!(contents(copy), contents(client), "{lines}");
        all.extend(events);
    }
    copy.expect_ok("SELECT 2");
    replay(copy, &Watcher::new("").catch_up(&mut server.connect()));
    assert_eq!(contents(copy), contents(client), "the snapshot");

    // The events of a sketch don't tell its items.
    run_all(client, "BF.RESERVE f 0.01 10; BF.ADD f a; BF.ADD f a");
    let events = watcher.catch_up(client);
    assert_eq!(summary(&events), "create f, patch f");
    all.extend(events);
    for event in all.iter().filter(|it| it.kind() == EventType::Create) {
        let name = client.run(&format!("TYPE {}", text(event, Field::Key)));
        assert_eq!(text(event, Field::Value), name.text());
    }
    all
}

fn contents(client: &mut Connection) -> Vec<String> {
    let mut replies = Vec::from_iter(READS.split("; ").map(|it| client.run(it).to_string()));
    let info = client.run("TS.INFO t");
    if !info.is_error("") {
        let items = info.items();
        let fields = items
            .chunks(2)
            .filter(|it| SERIES_FIELDS.contains(&&*it[0].text()));
        replies.extend(fields.map(|it| it[1].to_string()));
    }
    replies
}

fn text(event: &Event, field: Field) -> String {
    String::from_utf8_lossy(event.bytes(field)).into()
}

fn replay(copy: &mut Connection, events: &[Event]) {
    use EventType::*;
    let mut labels = String::new();
    for event in events {
        let [key, element, value] =
            [Field::Key, Field::Element, Field::Value].map(|it| text(event, it));
        let line = match event.kind() {
            Reset | Synced => continue,
            Create if value == "TSDB-TYPE" => format!("TS.CREATE {key}"),
            Create | Delete => format!("DEL {key}"),
            VectorAdd => {
                let floats = event.bytes(Field::Value).as_chunks().0.iter();
                let floats = Vec::from_iter(floats.map(|it| f32::from_le_bytes(*it).to_string()));
                format!("VADD {key} VALUES 2 {} {element} NOQUANT", floats.join(" "))
            }
            VectorSetAttributes => format!("VSETATTR {key} {element} {value}"),
            VectorRemove => format!("VREM {key} {element}"),
            ArraySet => format!("ARSET {key} {element} {value}"),
            ArrayDelete => format!("ARDELRANGE {key} {element} {value}"),
            ArraySeek => format!("ARSEEK {key} {element}"),
            SeriesAdd => {
                for (time, value) in element.split(' ').zip(value.split(' ')) {
                    run_all(
                        copy,
                        &format!("TS.ADD {key} {time} {value} ON_DUPLICATE LAST"),
                    );
                }
                continue;
            }
            SeriesDelete => format!("TS.DEL {key} {element} {value}"),
            SeriesAlter => alteration(&key, &element, &value, &mut labels),
            JsonSet => format!("JSON.SET {key} {element} {value}"),
            JsonDelete => format!("JSON.DEL {key} {element}"),
            JsonSplice => {
                assert_eq!(event.number(Field::Count), Some(0));
                let offset = event.number(Field::Offset).unwrap();
                let item = value.trim_matches(['[', ']']);
                format!("JSON.ARRINSERT {key} {element} {offset} {item}")
            }
            _ => panic!("{event:?}"),
        };
        let reply = copy.call(&Vec::from_iter(line.split(' ')));
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
}

/// Returns the command for a `tsalter`. `labels` collects those that have been told since their number.
fn alteration(key: &str, element: &str, value: &str, labels: &mut String) -> String {
    match element.split_once(':').unwrap_or((element, "")) {
        ("options", _) => return format!("TS.ALTER {key} {value}"),
        ("createrule", to) => return format!("TS.CREATERULE {key} {to} {value}"),
        ("deleterule", _) => return format!("TS.DELETERULE {key} {value}"),
        ("labels", _) => labels.clear(),
        ("label", name) => labels.extend([" ", name, " ", value]),
        _ => panic!("{element}"),
    }
    format!("TS.ALTER {key} LABELS{labels}")
}
