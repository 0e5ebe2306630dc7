//! Secrets among the arguments of commands are not shown.

use coterie_executor::statistics::redacted;
use coterie_executor::table;
use coterie_protocol::OwnedRequest;

use crate::table::register;

fn shown(line: &str) -> String {
    register();
    let words: Vec<&str> = line.split(' ').collect();
    let request = OwnedRequest::new(&words);
    let command = table::find(request.request()).expect("a command");
    let shown: Vec<&[u8]> = redacted(command.spec, request.request()).collect();
    String::from_utf8(shown.join(&b' ')).unwrap()
}

#[test]
fn secrets_are_hidden_and_nothing_else() {
    for (line, expected) in [
        ("AUTH a b", "AUTH (redacted) (redacted)"),
        ("HELLO 3 SETNAME n", "HELLO 3 SETNAME n"),
        (
            "HELLO 3 auth a b SETNAME n",
            "HELLO 3 auth (redacted) (redacted) SETNAME n",
        ),
        (
            "HELLO 3 SETNAME auth AUTH a b",
            "HELLO 3 SETNAME auth (redacted) (redacted) (redacted)",
        ),
        (
            "ACL SETUSER a on >b",
            "ACL SETUSER (redacted) (redacted) (redacted)",
        ),
        (
            "CONFIG SET port 1 RequirePass b masterauth c",
            "CONFIG SET port 1 RequirePass (redacted) masterauth (redacted)",
        ),
        ("CONFIG GET requirepass", "CONFIG GET requirepass"),
        ("CLIENT KILL TYPE normal", "CLIENT KILL TYPE normal"),
        ("SET requirepass a", "SET requirepass a"),
    ] {
        assert_eq!(shown(line), expected);
    }
}
