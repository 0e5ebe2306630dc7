//! `INFO`: the fields that tools read are there, have the oracle's kind of value, and are true.

use std::collections::BTreeMap;

use coterie_harness::scripts::report;
use coterie_harness::{Connection, Protocol, Server, wait_until};

/// Fields of Redis that this server leaves out, and why.
const LEFT_OUT: &[(&str, &str)] = &[
    ("redis_build_id", "it names a build of Redis"),
    ("gcc_version", "another compiler made this server"),
    ("atomicvar_api", "it is about C"),
];

/// Sections with a field for each command, error or database that was used.
const OF_WHAT_WAS_USED: &[&str] = &["Commandstats", "Errorstats", "Latencystats", "Keyspace"];

type Section = BTreeMap<String, String>;

/// Returns the sections of `INFO <arguments>`.
fn info(connection: &mut Connection, arguments: &str) -> BTreeMap<String, Section> {
    let text = connection.run(&format!("INFO {arguments}")).text();
    let mut sections = BTreeMap::new();
    let mut name = String::new();
    for line in text.split("\r\n").filter(|line| !line.is_empty()) {
        if let Some(title) = line.strip_prefix("# ") {
            name = title.to_owned();
            sections.insert(name.clone(), Section::new());
        } else {
            let (field, value) = line
                .split_once(':')
                .unwrap_or_else(|| panic!("a line without a colon: {line}"));
            let section = sections
                .get_mut(&name)
                .expect("a field comes after a section's title");
            section.insert(field.to_owned(), value.to_owned());
        }
    }
    sections
}

fn number(connection: &mut Connection, section: &str, field: &str) -> u64 {
    let sections = info(connection, section);
    let value = sections.values().find_map(|fields| fields.get(field));
    let value = value.unwrap_or_else(|| panic!("INFO {section} lacks {field}"));
    value
        .parse()
        .unwrap_or_else(|e| panic!("{field}:{value}: {e}"))
}

/// Returns whether a value is an integer, a decimal number or text.
fn kind(value: &str) -> &'static str {
    if value.parse::<i64>().is_ok() {
        "integer"
    } else if value.parse::<f64>().is_ok() {
        "decimal"
    } else {
        "text"
    }
}

/// Monitoring tools read nearly all of these fields, and treat a missing one as a fault.
#[test]
fn every_field_of_the_oracle_is_there() {
    let (subject, oracle) = (Server::subject(), Server::oracle());
    let mut theirs = oracle.connect();
    // This server always has a log. With one, the oracle reports more fields.
    assert!(theirs.run("CONFIG SET appendonly yes").is_ok());
    let ours = info(&mut subject.connect(), "everything");
    let theirs = info(&mut theirs, "everything");
    let mut differences = Vec::new();
    for (section, fields) in &theirs {
        let Some(our_fields) = ours.get(section) else {
            if !OF_WHAT_WAS_USED.contains(&section.as_str()) {
                differences.push(format!("{section} is missing"));
            }
            continue;
        };
        if OF_WHAT_WAS_USED.contains(&section.as_str()) {
            continue;
        }
        for (field, their) in fields {
            let is_left_out = LEFT_OUT.iter().any(|(name, _)| name == field);
            match our_fields.get(field) {
                None if is_left_out => {}
                None => differences.push(format!("{section}: {field} is missing")),
                Some(_) if is_left_out => {
                    differences.push(format!("{section}: {field} is not left out"));
                }
                Some(our) if kind(our) != kind(their) => {
                    differences.push(format!("{section}: {field} is {our}, the oracle's {their}"));
                }
                _ => {}
            }
        }
    }
    report(&differences);
}

/// `HELLO` describes the server as the oracle does, except for the connection's id, the version and the modules.
#[test]
fn hello_fields() {
    let (subject, oracle) = (Server::subject(), Server::redis_8());
    for version in [2, 3] {
        let describe = |server: &Server| -> Vec<(String, String)> {
            let mut connection = server.connect();
            if version == 3 {
                connection.set_protocol(Protocol::Resp3);
            }
            let reply = connection.run(&format!("HELLO {version}"));
            let fields = reply.items();
            let pairs = fields.as_chunks().0.iter().map(|[name, value]| {
                let value = match name.text().as_str() {
                    "id" | "version" | "modules" => value.kind().to_owned(),
                    _ => value.to_string(),
                };
                (name.text(), value)
            });
            pairs.collect()
        };
        assert_eq!(describe(&subject), describe(&oracle), "HELLO {version}");
    }
}

#[test]
fn values_are_true() {
    let subject = Server::subject();
    let mut c = subject.connect();
    assert_eq!(
        number(&mut c, "server", "process_id"),
        u64::from(subject.pid())
    );
    assert_eq!(
        number(&mut c, "server", "tcp_port"),
        u64::from(subject.port())
    );
    c.run("CONFIG RESETSTAT");
    let commands = number(&mut c, "stats", "total_commands_processed");
    c.run("SET hit 1");
    c.run("GET hit");
    c.run("GET hit");
    c.run("GET miss");
    c.run("INCR hit x");
    assert_eq!(number(&mut c, "stats", "keyspace_hits"), 2);
    assert_eq!(number(&mut c, "stats", "keyspace_misses"), 1);
    assert_eq!(number(&mut c, "stats", "total_error_replies"), 1);
    assert!(number(&mut c, "stats", "total_commands_processed") >= commands + 4);
    assert!(number(&mut c, "stats", "total_net_input_bytes") > 0);
    assert!(number(&mut c, "stats", "total_net_output_bytes") > 0);

    wait_until("earlier clients have left", || {
        number(&mut c, "clients", "connected_clients") == 1
    });
    let connections = number(&mut c, "stats", "total_connections_received");
    let more: Vec<_> = (0..3).map(|_| subject.connect()).collect();
    wait_until("three more clients", || {
        number(&mut c, "clients", "connected_clients") == 4
    });
    assert_eq!(
        number(&mut c, "stats", "total_connections_received"),
        connections + 3
    );
    drop(more);
    wait_until("they leave", || {
        number(&mut c, "clients", "connected_clients") == 1
    });

    let before = number(&mut c, "memory", "used_memory");
    // Not by SET: the query buffer of a large argument counts as well.
    c.run("SETRANGE big 15999999 x");
    let after = number(&mut c, "memory", "used_memory");
    // The figure is that of the whole process, which may free buffers meanwhile: the log has one of 1 MiB at first.
    assert!(
        (14_000_000..32_000_000).contains(&(after - before)),
        "used_memory {before} then {after}"
    );
    assert!(number(&mut c, "memory", "used_memory_peak") >= after);
    c.run("DEL big");
    wait_until("the value's memory is free", || {
        number(&mut c, "memory", "used_memory") < before + 1_000_000
    });

    c.run("SET soon v PX 1");
    wait_until("the key expires", || {
        number(&mut c, "stats", "expired_keys") >= 1
    });

    let keyspace = info(&mut c, "keyspace");
    assert!(
        keyspace["Keyspace"]["db0"].starts_with("keys=1,expires=0,"),
        "{keyspace:?}"
    );
}

/// Less common fields that are more than constants.
#[test]
fn rarer_values_are_true() {
    let subject = Server::subject();
    let mut c = subject.connect();
    for field in [
        "used_memory_lua",
        "number_of_cached_scripts",
        "number_of_libraries",
    ] {
        assert_eq!(number(&mut c, "memory", field), 0, "{field}");
    }
    c.run("EVAL 'return 1' 0");
    let library = "#!lua name=l\nredis.register_function('f', function() return 1 end)\n\
                   redis.register_function('g', function() return 1 end)";
    c.call(&["FUNCTION", "LOAD", library]);
    assert_eq!(number(&mut c, "memory", "number_of_cached_scripts"), 1);
    assert_eq!(number(&mut c, "memory", "used_memory_scripts_eval"), 8);
    assert_eq!(number(&mut c, "memory", "number_of_libraries"), 1);
    assert_eq!(number(&mut c, "memory", "number_of_functions"), 2);
    assert!(number(&mut c, "memory", "used_memory_lua") > 10_000);

    let before = number(&mut c, "stats", "total_reads_processed");
    c.run("PING");
    assert!(number(&mut c, "stats", "total_reads_processed") >= before + 2);
    assert!(number(&mut c, "stats", "total_writes_processed") > 0);

    let many: Vec<String> = (0..20_000).map(|number| number.to_string()).collect();
    let words = ["SADD", "many"].into_iter();
    let words: Vec<&str> = words.chain(many.iter().map(String::as_str)).collect();
    c.call(&words);
    c.run("UNLINK many");
    wait_until("the set is freed", || {
        number(&mut c, "memory", "lazyfreed_objects") == 1
            && number(&mut c, "memory", "lazyfree_pending_objects") == 0
    });

    assert_eq!(number(&mut c, "clients", "clients_in_timeout_table"), 0);
    let mut waits = subject.connect();
    waits.send(b"BLPOP nothing 100\r\n").expect("sent");
    wait_until("a client waits with a time limit", || {
        number(&mut c, "clients", "clients_in_timeout_table") == 1
    });
    drop(waits);
    wait_until("it has left", || {
        number(&mut c, "clients", "clients_in_timeout_table") == 0
    });

    c.run("SET k v");
    assert!(number(&mut c, "persistence", "rdb_changes_since_last_save") > 0);
    assert_eq!(number(&mut c, "stats", "current_eviction_exceeded_time"), 0);
    c.run("CONFIG SET maxmemory 1");
    wait_until("memory is above its limit", || {
        number(&mut c, "stats", "current_eviction_exceeded_time") > 0
    });
    c.run("CONFIG SET maxmemory 0");
    wait_until("and no more", || {
        number(&mut c, "stats", "current_eviction_exceeded_time") == 0
    });
    assert!(number(&mut c, "stats", "total_eviction_exceeded_time") > 0);
}

#[test]
fn command_statistics() {
    let subject = Server::subject();
    let mut c = subject.connect();
    c.run("CONFIG RESETSTAT");
    c.run("SET k abc");
    c.run("GET k");
    c.run("GET k");
    c.run("INCR k");
    c.run("GET");
    let statistics = info(&mut c, "commandstats");
    let get = &statistics["Commandstats"]["cmdstat_get"];
    assert!(
        get.starts_with("calls=2,usec=") && get.contains("rejected_calls=1,failed_calls=0"),
        "{get}"
    );
    let incr = &statistics["Commandstats"]["cmdstat_incr"];
    assert!(
        incr.starts_with("calls=1,") && incr.contains("rejected_calls=0,failed_calls=1"),
        "{incr}"
    );
    let errors = info(&mut c, "errorstats");
    assert_eq!(errors["Errorstats"]["errorstat_ERR"], "count=2");
}
