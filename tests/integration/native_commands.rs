//! Compares the native client's table of commands with the server's.

use coterie_client::{Repeat, first_key, repeat};
use coterie_executor::{CommandSpec, Flags, Handler, Keys, table};
use coterie_protocol::{OwnedRequest, Request};

/// Builds requests of a command with increasing numbers of arguments. All arguments are `1`, so that a number of keys
/// is valid; in some requests one argument is `STREAMS`, the word that precedes keys.
fn requests(spec: &CommandSpec) -> Vec<OwnedRequest> {
    let names: Vec<&str> = spec.name.split('|').collect();
    let least = spec.arity.unsigned_abs() as usize;
    let counts = (least..=least + 4).filter(|count| spec.accepts(*count));
    let mut requests = Vec::new();
    for count in counts {
        let mut words = names.clone();
        words.resize(count, "1");
        requests.push(OwnedRequest::new(&words));
        for index in names.len()..count {
            let mut words = words.clone();
            words[index] = "STREAMS";
            requests.push(OwnedRequest::new(&words));
        }
    }
    requests
}

/// Checks that the client classifies a request as the server does: the position of its first key, and whether it may be
/// sent twice.
fn compare(spec: &CommandSpec, request: Request<'_>) -> Result<(), String> {
    let is_same = |key: &[u8], index: usize| std::ptr::eq(key, request.arg(index));
    let known = match (spec.keys.positions(request).next(), first_key(request)) {
        (Some(index), Some(key)) => is_same(key, index),
        // A request without keys for a command that takes some is malformed: it doesn't matter what the client finds.
        (None, Some(_)) => !matches!(spec.keys, Keys::None),
        (index, None) => index.is_none(),
    };
    let shown = || {
        request
            .iter()
            .map(String::from_utf8_lossy)
            .collect::<Vec<_>>()
    };
    if !known {
        return Err(format!("{:?}: another first key", shown()));
    }
    let repeat = repeat(request);
    let is_right = match repeat {
        Repeat::PlainWrite => spec.is_plain(request),
        Repeat::Read if spec.flags.contains(Flags::READONLY) => true,
        Repeat::Read => {
            let may_change = Flags::WRITE | Flags::MAY_REPLICATE | Flags::ADMIN | Flags::PUBSUB;
            !spec.flags.intersects(may_change)
        }
        // A second read of a cursor would skip a page.
        Repeat::Never if spec.name.starts_with("ft.cursor|") => true,
        Repeat::Never => !spec.flags.contains(Flags::READONLY) && !spec.is_plain(request),
    };
    if is_right {
        Ok(())
    } else {
        Err(format!("{:?}: {repeat:?}", shown()))
    }
}

#[test]
fn commands_are_those_of_the_server() {
    let mut wrong = Vec::new();
    let not_for_it = Flags::INTERNAL | Flags::ABOUT_CONNECTION;
    coterie_commands::table::register();
    let all = table::all().iter().map(|command| command.spec);
    for spec in all.filter(|spec| !spec.flags.intersects(not_for_it)) {
        if !spec.subcommands.is_empty() && matches!(spec.handler, Handler::Container) {
            continue;
        }
        let requests = requests(spec);
        assert!(!requests.is_empty(), "{}", spec.name);
        let compared = requests.iter().map(|it| compare(spec, it.request()));
        wrong.extend(compared.filter_map(Result::err));
    }
    for line in [
        "SET k v NX",
        "SET k v GET",
        "SET k v KEEPTTL",
        "SET k v exat 9",
        "SET k v EX 9 XX",
        "ZADD k CH 1 m",
        "ZADD k -inf m",
        "GEOADD k XX 1 1 m",
        "EVAL text 0 argument",
        "XREADGROUP GROUP streams c STREAMS k >",
    ] {
        let request = OwnedRequest::new(&line.split(' ').collect::<Vec<_>>());
        let command = table::find(request.request()).expect("a command");
        wrong.extend(compare(command.spec, request.request()).err());
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
