//! Compute functions: their input, results, writes and limits.

use coterie_harness::{Connection, Server};

use super::{check, fill, play};

/// The example of GossipGridDB's README.
pub const SUM: &str = r#"
    ITEM.PUT user_123 '' 'JSON payload'
    ITEM.PUT user_123 transaction_10 '{"amount": 100}'
    ITEM.PUT user_123 transaction_11 '{"amount": 50}'
    ITEM.FUNCTION SET sum_amounts 'local sum = 0; local item = next_item(); while item ~= nil do sum = sum + item.data.amount; item = next_item(); end; return sum'
    ITEM.CALL_RO sum_amounts user_123 => 150"#;

/// Calls the scripts of lines of the form `script => reply` on a key.
#[track_caller]
fn evaluate(client: &mut Connection, key: &str, lines: &str) {
    for line in lines.trim().lines() {
        let (script, expected) = line.split_once(" => ").expect("a reply");
        check(
            &client.call(&["ITEM.FUNCTION", "SET", "f", script]),
            "OK",
            line,
        );
        check(
            &client.call(&["ITEM.CALL", "f", key, "ARGS", "x"]),
            expected,
            line,
        );
    }
}

const RESULTS: &str = r#"
    return {0.1 + 0.2, 2^53, 1e300, true, 'é', {a = {}}, KEYS[1], ARGV[1]} => [0.30000000000000004,9007199254740992,1e+300,true,"é",{"a":{}},"user_123","x"]
    local i = next_item() return {i.storage_key, i.partition_key, i.range_key} => ["user_123/transaction_10","user_123","transaction_10"]
    return math.abs(next_item().hlc.timestamp / 1000 - redis.call('TIME')[1]) < 3600 => true
    local i = get_item('') return {i.message, i.data == nil, get_item('no') == nil} => ["JSON payload",true,true]
    redis.setresp(3) return {get_item('no') == nil, coroutine.wrap(next_item)().data.amount} => [true,100]
    total = 1 => null
    return total => null
    item = next_item() while item do n = (n or 0) + 1 item = next_item() end return n => 2
    return 0 / 0 => -COMPUTE Cannot serialise number
    return '\255' => -COMPUTE Cannot serialise string
    local t = {} t[1] = t return t => -COMPUTE Cannot serialise, excessive nesting
    error({err = 'NOQUORUM made up'}) => -COMPUTE NOQUORUM
    get_item(1) => -COMPUTE user_script:1: the range key must be a string
    delete_item('transaction_10') put_item('x', 1) error('no') => -COMPUTE user_script:1: no
    delete_item('transaction_10') return next_item => -COMPUTE Cannot serialise function
    delete_item('transaction_10') redis.call('GET', KEYS[1]) => -WRONGTYPE"#;

const WRITES: &str = r#"
    put_item('a', [==[ [[], {}, null, -1.5, false, {"\u00e9": "\n"}] ]==]) return next_item().data => [[],{},null,-1.5,false,{"é":"\n"}]
    put_item('a', '{"a": [1, {"b": ') put_item('b', '1 2') put_item('c', 3) return {next_item().data, next_item().data, next_item().data} => [null,null,3]
    local function deep(n) put_item('a', ('['):rep(n) .. (']'):rep(n)) return type(get_item('a').data) end return {deep(127), deep(9999)} => ["table","nil"]
    next_item() delete_item('b') put_item('d', {4}) return {next_item().data, next_item().data, next_item() == nil} => [3,[4],true]
    put_item('a', 1, 1000) put_item('a', 2) return redis.call('HTTL', KEYS[1], 'FIELDS', 1, 'a') => [1000]
    for item in next_item do delete_item(item.range_key) end return {delete_item('a'), redis.call('EXISTS', KEYS[1])} => [false,0]"#;

#[test]
fn large_integers_are_copied_whole_or_refused() {
    let server = Server::subject();
    let mut client = server.connect();
    play(
        &mut client,
        "ITEM.PUT k a '[9007199254740993,-123456789012345678,18446744073709551615,0]'
         ITEM.PUT k b '[9007199254740992]'",
    );
    let calls = "
        local all = get_item('a').data all[4] = 1 put_item('a', all) return all => [9007199254740993,-123456789012345678,18446744073709551615,1]
        get_item('b') put_item('a', get_item('a').data) => -COMPUTE
        get_item('b') return {get_item('a').data[1]} => -COMPUTE Cannot serialise number
        return get_item('a').data => [9007199254740993,-123456789012345678,18446744073709551615,1]
        return {2^53} => [9007199254740992]";
    evaluate(&mut client, "k", calls);
}

#[test]
fn results_and_writes() {
    let mut server = Server::subject();
    let mut client = server.connect();
    play(&mut client, SUM);
    evaluate(&mut client, "user_123", RESULTS);
    evaluate(&mut client, "k", WRITES);
    let script = [
        &b"return 1 --[==[\"} end ]] \\1"[..],
        &Vec::from_iter(0..=255u8),
        b"]==]",
    ]
    .concat();
    assert!(
        client
            .call(&[&b"ITEM.FUNCTION"[..], b"SET", b"odd", &script])
            .is_ok()
    );
    server.kill();
    server.restart();
    let mut client = server.connect();
    assert_eq!(
        client.run("ITEM.FUNCTION GET odd").bytes(),
        Some(&script[..])
    );
    play(
        &mut client,
        "ITEM.CALL odd k => 1
         ITEM.FUNCTION SET f 'end, function() return 1' => -ERR Error compiling
         ITEM.FUNCTION SET f '#!lua flags=no-writes' => -ERR A compute function takes no
         ITEM.FUNCTION SET 'a b' 'return 1' => -ERR The name
         ITEM.FUNCTION SET ODD 'return 1' => -ERR Another function
         ITEM.FUNCTION DEL odd => OK
         ITEM.FUNCTION DEL odd => -NOFUNCTION
         ITEM.CALL odd k => -NOFUNCTION
         ITEM.FUNCTION LIST => [f sum_amounts]
         ITEM.CALL f k WHAT => -ERR syntax
         ITEM.CALL_RO f user_123 => -COMPUTE Write commands are not allowed
         EVAL 'return next_item' 0 => -ERR
         MULTI
         SET text 1
         ITEM.CALL f user_123
         ITEM.CALL f text
         EXEC => -WRONGTYPE
         ACL SETUSER reader on nopass %R~user_* +@all
         AUTH reader any
         ITEM.CALL f user_123 => -NOPERM
         ITEM.CALL_RO sum_amounts k => -NOPERM
         ITEM.CALL_RO sum_amounts user_123 => 150",
    );
}

#[test]
fn many_items_and_limits() {
    let server = Server::subject();
    let (mut client, mut other) = (server.connect(), server.connect());
    play(&mut client, SUM);
    // A long command has low priority, so it can take very long on a busy machine.
    client.expect_ok("CONFIG SET lua-time-limit 600000");
    fill(&mut client, "k", 4000);
    // A cold run spills before each request, which would wait for the command at its breakpoint.
    if !coterie_harness::cold::is_requested() {
        server.during(&mut client, "ITEM.CALL_RO sum_amounts k", |_| {
            play(&mut other, "PING")
        });
    }
    // All items together would take over 2 MB.
    let peak = "local kb = 0 for _ in next_item do kb = math.max(kb, gcinfo()) end return kb < 1200 => true";
    evaluate(&mut client, "k", peak);
    play(
        &mut client,
        "ITEM.CALL sum_amounts k PREFIX 01 AFTER 01099 => 900
         ITEM.CALL sum_amounts k FROM 00100 TO 00500 REV AFTER 00400 => 300
         ITEM.CALL sum_amounts k LIMIT 333 => 333
         CONFIG SET max-reply-size 1mb",
    );
    evaluate(
        &mut client,
        "new",
        "put_item('a', 1) return ('x'):rep(2^20) => -COMPUTE The result is larger",
    );
    client.expect_ok("CONFIG SET lua-time-limit 10");
    evaluate(
        &mut client,
        "new",
        "put_item('a', 1) while true do pcall(get_item, 'a') end => -ERR",
    );
    play(&mut client, "EXISTS new => 0");
}
