//! A large value of each of Redis' types, under the name of its type.

use crate::Connection;

pub const KEYS: [&str; 6] = ["string", "hash", "set", "zset", "list", "stream"];
pub const ELEMENT_BYTES: usize = 4000;

/// Returns a request that adds an element in round 0, and changes or removes it in later ones.
fn request(key: &str, index: usize, round: usize) -> Vec<String> {
    let text = |number: usize| format!("{number:08}").repeat(ELEMENT_BYTES / 8);
    let line = match (key, round) {
        ("string", _) => format!(
            "SETRANGE string {} {}",
            index * ELEMENT_BYTES,
            text(index + round)
        ),
        ("hash", _) => format!("HSET hash {index} {}", text(index + round)),
        ("set", _) => format!("{} set {}", ["SADD", "SREM"][round % 2], text(index)),
        ("zset", _) => format!("ZINCRBY zset 1.5 {}", text(index)),
        ("list", 0) => format!("RPUSH list {}", text(index)),
        ("list", _) => format!("LSET list {index} {}", text(index + round)),
        (_, 0) => format!("XADD stream {index}-1 field {}", text(index)),
        _ => format!("XDEL stream {index}-1"),
    };
    line.split(' ').map(str::to_owned).collect()
}

/// Creates elements of one of the [`KEYS`] in round 0, and changes them in later ones.
#[track_caller]
pub fn write(
    client: &mut Connection,
    key: &str,
    indices: impl Iterator<Item = usize>,
    round: usize,
) {
    for batch in Vec::from_iter(indices).chunks(50) {
        let requests = Vec::from_iter(batch.iter().map(|index| request(key, *index, round)));
        for reply in client.pipeline(&requests) {
            assert!(!reply.is_error(""), "{key}: {reply}");
        }
    }
}
