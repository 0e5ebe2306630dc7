//! Targets for RESP: requests and replies.

use coterie_protocol::{Limits, ProtocolError, ReplyWriter, RespVersion, Scanner, frame, remote};

use crate::{Target, written};

/// A byte that chooses limits and the size of fragments, then requests.
pub const REQUESTS: Target = Target {
    name: "requests",
    run: requests,
    seeds: || {
        [
            "\0*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*1\r\n$4\r\nPING\r\n",
            "\x12*-1\r\n*0\r\n*2\r\n$0\r\n\r\n$12\r\nhello\r\nworld\r\n",
            "\x21SET \"a\\x41\\n\" 'b\\'c' d\r\n\nPING\n",
        ]
        .map(Vec::from)
        .into()
    },
};

/// A reply.
pub const REPLIES: Target = Target {
    name: "replies",
    run: replies,
    seeds: || {
        [
            "+OK\r\n",
            "-ERR no\r\n",
            "$-1\r\n",
            "*4\r\n:-12\r\n$2\r\nab\r\n_\r\n*1\r\n#t\r\n",
            "%2\r\n+a\r\n,1.5\r\n$1\r\nb\r\n~2\r\n(123\r\n,inf\r\n",
            ">2\r\n=6\r\ntxt:ab\r\n!3\r\nERR\r\n",
        ]
        .map(Vec::from)
        .into()
    },
};

/// The arguments of a request.
pub type Words = Vec<Vec<u8>>;

/// Scans requests that arrive `step` bytes at a time, up to the first error.
fn scan(input: &[u8], limits: &Limits, step: usize) -> (Vec<Words>, Option<ProtocolError>) {
    let (mut scanner, mut requests) = (Scanner::new(), Vec::new());
    let (mut start, mut end) = (0, 0usize);
    loop {
        let buffer = &input[start..end];
        match scanner.scan(buffer, limits) {
            Ok(Some(length)) => {
                requests.push(scanner.request(buffer).iter().map(Vec::from).collect());
                start += length;
            }
            Ok(None) if end < input.len() => {
                assert!(scanner.wanted() > buffer.len());
                end = end.saturating_add(step).min(input.len());
            }
            other => return (requests, other.err()),
        }
    }
}

/// Returns the requests before the first error.
pub fn requests_in(input: &[u8]) -> Vec<Words> {
    scan(input, &Limits::default(), usize::MAX).0
}

fn requests(input: &[u8]) -> bool {
    let [choice, input @ ..] = input else {
        return false;
    };
    let mut limits = Limits {
        authenticated: choice & 0x10 == 0,
        ..Limits::default()
    };
    if choice & 0x20 != 0 {
        (limits.bulk_bytes, limits.arguments, limits.inline_bytes) = (20, 5, 64);
    }
    let whole = scan(input, &limits, usize::MAX);
    assert_eq!(scan(input, &limits, usize::from(choice & 0xf) + 1), whole);
    let encoded = written(|out| {
        let mut writer = ReplyWriter::new(out, RespVersion::Resp2);
        for words in &whole.0 {
            writer.array(words.len());
            words.iter().for_each(|word| writer.bulk(word));
        }
    });
    assert_eq!(requests_in(&encoded), whole.0);
    whole.1.is_none()
}

fn replies(input: &[u8]) -> bool {
    let length = frame::length(input);
    if let Some(length) = length {
        assert_eq!(frame::length(&input[..length]), Some(length));
        assert_eq!(frame::length(&input[..length - 1]), None);
    }
    if let Some(elements) = frame::elements(input) {
        assert!(input[..length.expect("a whole array")].ends_with(&elements.concat()));
    }
    if let Ok(Some((_, used))) = remote::decode_resp2(input, usize::MAX) {
        assert_eq!(Some(used), length);
    }
    if let Ok(Some((_, used))) = remote::decode_resp3(input) {
        assert_eq!(Some(used), length);
    }
    // This decoder is for trusted servers, and recurses without a limit.
    let input = &input[..input.len().min(512)];
    let Ok(Some((_, length))) = frame::decode(input) else {
        return false;
    };
    assert!((1..=input.len()).contains(&length));
    true
}
