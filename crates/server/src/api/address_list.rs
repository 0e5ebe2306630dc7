//! Lets a gRPC client name several nodes, as in `ipv4:10.0.0.1:8080,10.0.0.2:8080`.
//!
//! gRPC's C library, which serves Python, Ruby, PHP and C++, sends that list as the `:authority` of its calls. It is no valid URI
//! authority, so the crate `h2` resets the stream before hyper sees it, and has no option against that. The list is therefore
//! replaced in the input by its first address. That gets the same length, since frames and HPACK's table count bytes.
//!
//! Only lists of IP addresses are replaced. No DNS decides about those, so the check against DNS rebinding loses nothing.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
/// The largest frame that the server accepts.
const PAYLOAD_BYTES_MAX: usize = 16 * 1024;
const HEADERS: u8 = 1;
/// The flags with which the header block is not the whole payload. The C library sets neither.
const PADDED_OR_PRIORITY: u8 = 0x08 | 0x20;

/// Reads the input of a connection, and replaces the lists in its HTTP/2 frames.
#[derive(Default)]
pub struct AddressLists {
    /// Input that the reader has not got yet.
    held: Vec<u8>,
    /// Where in `held` that begins.
    start: usize,
    /// The number of bytes until the next frame that is not examined yet. Some may be yet to arrive.
    examined: usize,
    client: Client,
}

/// What the first request has shown. A client has one authority for a connection.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Client {
    #[default]
    BeforePreface,
    BeforeRequest,
    /// It sends the list again whenever that has left HPACK's table.
    WithList,
    WithoutList,
}

impl AddressLists {
    /// Returns whether all further input can be read directly.
    pub fn is_done(&self) -> bool {
        self.client == Client::WithoutList && self.start == self.held.len()
    }

    /// Reads from a stream, as [`AsyncRead::poll_read`] does.
    pub fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let count = loop {
            let count = self.examine();
            if count > 0 {
                break count.min(buffer.remaining());
            }
            // The caller's buffer serves for the read, so that an idle connection needs none.
            let before = buffer.filled().len();
            ready!(stream.as_mut().poll_read(context, buffer))?;
            if buffer.filled().len() == before {
                return Poll::Ready(Ok(()));
            }
            self.held.drain(..std::mem::take(&mut self.start));
            self.held.extend_from_slice(&buffer.filled()[before..]);
            buffer.set_filled(before);
        };
        buffer.put_slice(&self.held[self.start..][..count]);
        self.start += count;
        self.examined = self.examined.saturating_sub(count);
        Poll::Ready(Ok(()))
    }

    /// Examines the frames that have arrived, and returns how many of the held bytes are ready.
    fn examine(&mut self) -> usize {
        let held = &mut self.held[self.start..];
        if self.client == Client::BeforePreface {
            if held.starts_with(PREFACE) {
                (self.client, self.examined) = (Client::BeforeRequest, PREFACE.len());
            } else if PREFACE.starts_with(held) {
                return 0;
            } else {
                self.client = Client::WithoutList;
            }
        }
        while self.client != Client::WithoutList {
            let frame = held.get_mut(self.examined..).unwrap_or_default();
            let Some((head, rest)) = frame.split_first_chunk_mut::<FRAME_HEAD_BYTES>() else {
                return self.examined.min(held.len());
            };
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            if head[3] == HEADERS && length <= PAYLOAD_BYTES_MAX {
                let Some(block) = rest.get_mut(..length) else {
                    return self.examined;
                };
                let is_plain = head[4] & PADDED_OR_PRIORITY == 0;
                if is_plain && authority(block).and_then(replace_list).is_some() {
                    self.client = Client::WithList;
                } else if self.client == Client::BeforeRequest {
                    self.client = Client::WithoutList;
                }
            }
            self.examined += FRAME_HEAD_BYTES + length;
        }
        held.len()
    }
}

/// Returns the value of `:authority` in a header block, if it is spelled out without Huffman coding (RFC 7541, section 6).
fn authority(mut block: &mut [u8]) -> Option<&mut [u8]> {
    loop {
        let (index_bits, is_literal) = match block.first()?.leading_zeros() {
            0 => (7, false),
            1 => (6, true),
            2 => (5, false),
            _ => (4, true),
        };
        let index = take_integer(&mut block, index_bits)?;
        if is_literal {
            let is_authority = match index {
                0 => matches!(take_string(&mut block)?, (name, true) if name == b":authority"),
                // Its place in the static table.
                _ => index == 1,
            };
            let (value, is_plain) = take_string(&mut block)?;
            if is_authority {
                return is_plain.then_some(value);
            }
        }
    }
}

/// Takes an integer that begins in the low bits of the first byte.
fn take_integer(block: &mut &mut [u8], bits: u32) -> Option<usize> {
    let mask = (1 << bits) - 1;
    let mut number = usize::from(*block.split_off_first_mut()?) & mask;
    if number < mask {
        return Some(number);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *block.split_off_first_mut()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Takes a string, and tells whether it is without Huffman coding.
fn take_string<'b>(block: &mut &'b mut [u8]) -> Option<(&'b mut [u8], bool)> {
    let is_plain = *block.first()? < 0x80;
    let length = take_integer(block, 7)?;
    Some((block.split_off_mut(..length)?, is_plain))
}

/// Replaces a list of IP addresses by its first, with zeros before the port. Returns `None` if it is anything else.
fn replace_list(authority: &mut [u8]) -> Option<()> {
    let list = str::from_utf8(authority).ok()?;
    let (first, _) = list.split_once(',')?;
    // The C library skips empty elements.
    let mut addresses = list.split(',').filter(|it| !it.is_empty());
    if !addresses.all(|it| it.parse::<SocketAddr>().is_ok()) {
        return None;
    }
    let (port, end) = (first.rfind(':')? + 1, first.len());
    authority[end..].fill(b'0');
    authority[port..].rotate_left(end - port);
    Some(())
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, 4, 0, 0, 0, 1], payload].concat()
    }

    /// The frames of two calls, whose messages look like headers with a list.
    fn calls(authority: &str) -> Vec<u8> {
        let block = |it: &str| {
            let length = [it.len() as u8];
            let before = b"\x3f\xe1\x1f\x83@\x05:path\x04/a/b@\x0a:authority";
            [&before[..], &length, it.as_bytes(), b"\x86"].concat()
        };
        let message = frame(HEADERS, &block("10.0.0.1:1,10.0.0.2:1"));
        let call = [frame(HEADERS, &block(authority)), frame(0, &message)].concat();
        [PREFACE.to_vec(), frame(4, &[]), call.repeat(2)].concat()
    }

    /// Returns what a reader with this much room gets of input that arrives in two parts.
    fn read(input: &[u8], cut: usize, room: usize) -> Vec<u8> {
        let mut stream = (&input[..cut]).chain(&input[cut..]);
        let (mut lists, mut output) = (AddressLists::default(), Vec::new());
        let (mut context, mut space) = (Context::from_waker(Waker::noop()), vec![0; room]);
        loop {
            let mut buffer = ReadBuf::new(&mut space);
            let polled = lists.poll_read(Pin::new(&mut stream), &mut context, &mut buffer);
            assert!(matches!(polled, Poll::Ready(Ok(()))));
            if buffer.filled().is_empty() {
                return output;
            }
            output.extend_from_slice(buffer.filled());
        }
    }

    #[test]
    fn only_lists_of_addresses_are_replaced_however_they_arrive() {
        for (sent, expected) in [
            ("10.0.0.1:80,10.0.0.2:81", "10.0.0.1:00000000000080"),
            ("[::1]:80,[::2]:80,", "[::1]:000000000080"),
            ("10.0.0.1:80", "10.0.0.1:80"),
            ("10.0.0.1:80,a.example:80", "10.0.0.1:80,a.example:80"),
            ("a.example:80,10.0.0.1:80", "a.example:80,10.0.0.1:80"),
        ] {
            let input = calls(sent);
            for (cut, room) in (0..input.len()).flat_map(|cut| [(cut, 7), (cut, 4096)]) {
                assert_eq!(read(&input, cut, room), calls(expected), "{sent} {cut}");
            }
        }
        let http1 = [&b"PUT"[..], &calls("10.0.0.1:80,10.0.0.2:81")[3..]].concat();
        assert_eq!(read(&http1, 1, 7), http1);
    }
}
