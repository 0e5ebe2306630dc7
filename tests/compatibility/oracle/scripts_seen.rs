//! Effects of scripts that others see: `MONITOR`, the statistics, and messages that scripts publish; and which scripts
//! may run when memory is full.

use std::collections::BTreeMap;

use coterie_harness::scripts::report;
use coterie_harness::{Connection, Protocol, Reply, Server, encode_command, split_line};

const LIBRARY: &str = "#!lua name=library
redis.register_function('writes', function(keys, words) return redis.call('set', 'a', 1) end)
redis.register_function('fails', function(keys, words) return redis.error_reply('MY error') end)
redis.register_function('raises', function(keys, words) error('my error') end)
redis.register_function{function_name='reads', callback=function(keys, words) return redis.call('get', 'a') end,
  flags={'no-writes'}}
redis.register_function{function_name='large', callback=function(keys, words) return redis.call('set', 'a', 1) end,
  flags={'allow-oom'}}
redis.register_function('tells', function(keys, words) return redis.call('publish', 'news', words[1]) end)";

const MONITORED: &[&str] = &[
    "EVAL \"redis.call('SET','a','1') redis.pcall('nosuch') redis.pcall('hset','a','f','v') return redis.call('get','a')\" 1 a",
    "EVAL_RO \"return redis.call('get','a')\" 0",
    "EVAL \"return 1\" x",
    "EVAL \"return 1\" 5",
    "EVAL \"no Lua\" 0",
    "EVAL",
    "EVALSHA ffffffffffffffffffffffffffffffffffffffff 0",
    "SCRIPT LOAD \"return 1\"",
    "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
    "EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
    "FCALL writes 0",
    "FCALL_RO reads 0",
    "FCALL nosuch 0",
    "FCALL_RO writes 0",
    "FCALL writes x",
    "MULTI",
    "EVAL \"return redis.call('get','a')\" 1 a",
    "SET a 1",
    "FCALL reads 0",
    "EXEC",
    "EVAL \"redis.call('select','3') return redis.call('get','a')\" 1 a",
    "EVAL \"return redis.call('config','get','port')\" 0",
];

/// Scripts that fail. The errors that each one counts are compared.
const FAILING: &[&str] = &[
    "EVAL \"return redis.error_reply('MY error')\" 0",
    "EVAL \"return redis.error_reply('MYERROR')\" 0",
    "EVAL \"return {err='MY error'}\" 0",
    "EVAL \"return {err='MY error', ignore_error_stats_update=true}\" 0",
    "EVAL \"error('boom')\" 0",
    "EVAL \"error({err='TABLE x'})\" 0",
    "EVAL \"return redis.call('hget','text','f')\" 0",
    "EVAL \"return redis.pcall('hget','text','f')\" 0",
    "EVAL \"redis.pcall('hget','text','f') return 1\" 0",
    "EVAL \"redis.pcall('hget','text','f') return redis.error_reply('OTHER x')\" 0",
    "EVAL \"local e = redis.pcall('hget','text','f') return redis.error_reply(e.err)\" 0",
    "EVAL \"return redis.call('nosuch')\" 0",
    "EVAL \"redis.pcall('nosuch') return 1\" 0",
    "EVAL \"redis.pcall('get') return 1\" 0",
    "EVAL \"redis.pcall('eval','','0') return 1\" 0",
    "EVAL \"redis.pcall({}) return 1\" 0",
    "EVAL \"return redis.pcall({})\" 0",
    "EVAL \"return {1, redis.error_reply('IN x'), {redis.error_reply('IN2 y')}}\" 0",
    "EVAL \"return nosuchvariable\" 0",
    "EVAL \"no Lua\" 0",
    "EVAL \"return 1\" x",
    "EVAL_RO \"return redis.pcall('set','a','b')\" 0",
    "EVAL_RO \"#!lua\\nreturn 1\" 0",
    "EVALSHA ffffffffffffffffffffffffffffffffffffffff 0",
    "FCALL fails 0",
    "FCALL raises 0",
    "FCALL nosuch 0",
    "FCALL_RO writes 0",
];

/// Commands that are sent when memory is full.
const WITHOUT_MEMORY: &[&str] = &[
    "EVAL \"#!lua\\nreturn 1\" 0",
    "EVAL \"#!lua\\nreturn redis.call('set','a',1)\" 1 a",
    "EVAL \"#!lua flags=no-writes\\nreturn 1\" 0",
    "EVAL \"#!lua flags=allow-oom\\nreturn redis.call('set','a',1)\" 1 a",
    "EVAL \"#!lua flags=allow-stale\\nreturn 1\" 0",
    "EVAL \"#!lua flags=nosuch\\nreturn 1\" 0",
    "EVAL \"#!lua\\nreturn 1\" x",
    "EVAL \"return redis.call('set','a',1)\" 1 a",
    "EVAL \"return 1\" 0",
    "EVAL \"redis.call('del','b') return redis.call('set','a',1)\" 2 a b",
    "EVAL_RO \"#!lua\\nreturn 1\" 0",
    "EVAL_RO \"#!lua flags=no-writes\\nreturn 1\" 0",
    "EVALSHA $NAME 0",
    "EVALSHA ffffffffffffffffffffffffffffffffffffffff 0",
    "FCALL writes 0",
    "FCALL reads 0",
    "FCALL large 0",
    "FCALL nosuch 0",
    "FCALL_RO writes 0",
    "FCALL_RO reads 0",
    "SET a 1",
    "GET a",
];

fn servers() -> [Server; 2] {
    let servers = [Server::subject(), Server::redis_8()];
    for server in &servers {
        let mut connection = server.connect();
        let loaded = connection.call(&["FUNCTION", "LOAD", LIBRARY]);
        assert_eq!(loaded.text(), "library");
        assert!(connection.run("SET text x").is_ok());
    }
    servers
}

fn compare(what: &str, [ours, theirs]: [String; 2], differences: &mut Vec<String>) {
    if ours != theirs {
        differences.push(format!("{what}\n  oracle:  {theirs}\n  subject: {ours}"));
    }
}

/// Returns what `MONITOR` shows for a command, without the time and the port: `[0 lua] "get" "a"`.
fn shown([monitor, client, other]: &mut [Connection; 3], line: &str) -> Vec<String> {
    client.run(line);
    other.run("ECHO marker");
    let mut lines = Vec::new();
    loop {
        let line = monitor.read().text();
        let (_, what) = line.split_once(' ').expect("a time, and what was done");
        if what.contains("marker") {
            return lines;
        }
        let port = client.local_address().port().to_string();
        lines.push(what.replace(&port, "port"));
    }
}

#[test]
fn monitors_see_scripts_and_what_they_call() {
    let servers = servers();
    let mut sides = servers.each_ref().map(|server| {
        let mut connections = [(); 3].map(|()| server.connect());
        assert!(connections[0].run("MONITOR").is_ok());
        connections
    });
    let mut differences = Vec::new();
    for line in MONITORED {
        let lines = sides
            .each_mut()
            .map(|side| shown(side, line).join("\n           "));
        compare(line, lines, &mut differences);
    }
    report(&differences);
}

/// Executes a command and returns the calls and errors that it adds to the statistics.
fn counted(connection: &mut Connection, line: &str) -> String {
    connection.run("CONFIG RESETSTAT");
    connection.run(line);
    let text = connection.run("INFO everything").text();
    let mut counted = BTreeMap::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
        let is_of_others = name.contains("config") || name.contains("info");
        if name.starts_with("errorstat_") || name == "total_error_replies" {
            counted.insert(name, value.to_owned());
        } else if name.starts_with("cmdstat_") && !is_of_others {
            let parts = value.split(',').filter(|part| !part.starts_with("usec"));
            counted.insert(name, parts.collect::<Vec<_>>().join(","));
        }
    }
    format!("{counted:?}")
}

#[test]
fn errors_of_scripts_are_counted() {
    let servers = servers();
    let mut sides = servers.each_ref().map(Server::connect);
    let mut differences = Vec::new();
    for line in FAILING {
        let counted = sides.each_mut().map(|side| counted(side, line));
        compare(line, counted, &mut differences);
    }
    report(&differences);
}

#[test]
fn scripts_are_counted() {
    let servers = servers();
    let count = |server: &Server| {
        let mut connection = server.connect();
        connection.run("SCRIPT FLUSH");
        connection.run("EVAL \"return 1\" 0");
        connection.run("SCRIPT LOAD \"return 2\"");
        let text = connection.run("INFO memory").text();
        let mut lines = text.lines();
        let line = lines.find(|line| line.starts_with("number_of_cached_scripts:"));
        line.map(str::to_owned)
    };
    let [ours, theirs] = servers.each_ref().map(count);
    assert_eq!(ours, theirs);
}

#[test]
fn scripts_say_whether_they_need_memory() {
    let servers = servers();
    let mut differences = Vec::new();
    let mut sides = servers.each_ref().map(|server| {
        let mut connection = server.connect();
        let name = connection.call(&["SCRIPT", "LOAD", "#!lua\nreturn 5"]);
        assert!(connection.run("CONFIG SET maxmemory 1").is_ok());
        (connection, name.text())
    });
    for line in WITHOUT_MEMORY {
        let replies = sides.each_mut().map(|(connection, name)| {
            let reply = connection.run(&line.replace("$NAME", name));
            reply.to_string()
        });
        compare(line, replies, &mut differences);
    }
    report(&differences);
}

/// A message that reaches the script's own client comes in addition to the reply, never in its place.
#[test]
fn what_a_script_publishes_is_not_its_reply() {
    const LINES: &[&str] = &[
        "EVAL \"return redis.call('publish','news','m')\" 0",
        "EVAL \"local n = redis.call('publish','news','m') return {1, n, 2}\" 0",
        "EVAL \"redis.call('publish','news','m') redis.call('spublish','shard','n') return redis.error_reply('MY x')\" 0",
        "FCALL tells 0 m",
        // The key is not declared, so the script is restarted with all keys locked.
        "EVAL \"redis.call('publish','news','m') return redis.call('get','a')\" 0",
    ];
    let servers = servers();
    let mut differences = Vec::new();
    let mut sides = servers.each_ref().map(|server| {
        let mut connection = server.connect_as(Protocol::Resp3);
        connection.run("SUBSCRIBE news");
        connection.run("SSUBSCRIBE shard");
        connection
    });
    for line in LINES {
        let frames = sides.each_mut().map(|connection| {
            let words = split_line(line).expect("a command line");
            let marker = split_line("ECHO marker").expect("a command line");
            let both = [encode_command(&words), encode_command(&marker)].concat();
            connection.send(&both).expect("it reads");
            let frames = std::iter::repeat_with(|| connection.read());
            let frames = frames.take_while(|frame| frame.text() != "marker");
            let (messages, replies): (Vec<_>, Vec<_>) =
                frames.partition(|frame| matches!(frame, Reply::Push(_)));
            format!("{replies:?}, {messages:?}")
        });
        compare(line, frames, &mut differences);
    }
    report(&differences);
}
