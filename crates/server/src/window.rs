//! Scans the next requests of a pipeline before the first is executed, so that their data is prefetched together.

use std::cell::Cell;
use std::ops::Range;

use coterie_executor::pipeline::prefetch::{Prepared, locate, prepare};
use coterie_executor::spec::Handler;
use coterie_protocol::{DatabaseId, Limits, ProtocolError, Request, Scanner};
use coterie_store::{PREFETCH_KEYS, Prefetch, Store};

/// Only requests within this many bytes are scanned ahead: one that is not executed at once is scanned again.
pub(crate) const AHEAD_BYTES: usize = 64 * 1024;

/// Longer requests are not scanned twice for a prefetch.
const SINGLE_BYTES: usize = 512;

thread_local!(static SPARE: Cell<Option<Box<[Scanned]>>> = const { Cell::new(None) });

#[derive(Default)]
struct Scanned {
    scanner: Scanner,
    bytes: usize,
    prepared: Prepared,
}

/// Whole requests at the start of a connection's input. Its memory belongs to the thread, so idle connections have none.
pub struct Window(Box<[Scanned]>);

impl Window {
    pub fn new() -> Self {
        let fresh = || (0..PREFETCH_KEYS).map(|_| Scanned::default()).collect();
        Window(SPARE.take().unwrap_or_else(fresh))
    }

    /// Scans requests, prefetches their data, and returns their number. `first` remembers how far an incomplete request
    /// at the start was scanned, and `announced` is what [`Window::announce`] has returned for that.
    ///
    /// # Errors
    /// The first request is malformed. Later ones end the window.
    pub fn fill(
        &mut self,
        (first, announced): (&mut Scanner, Option<Prepared>),
        input: &[u8],
        limits: &Limits,
        (store, database): (&Store, DatabaseId),
        are_forwarded: impl FnOnce() -> bool,
    ) -> Result<usize, ProtocolError> {
        let Some(mut end) = first.scan(input, limits)? else {
            return Ok(0);
        };
        let request = first.request(input);
        self.0[0].bytes = end;
        if end == input.len() && (announced.is_some() || request.len() <= 3) {
            // Its data is prefetched, or there is nothing for a wait to overlap with.
            self.0[0].prepared = announced.unwrap_or_else(|| locate(store, request));
            return Ok(1);
        }
        let (mut keys, mut count) = (Prefetch::new(store), 1);
        let are_forwarded = are_forwarded();
        self.0[0].prepared = match are_forwarded {
            true => locate(store, request),
            false => prepare(&mut keys, database, request),
        };
        let handler = self.0[0].prepared.command.map(|it| &it.spec.handler);
        if matches!(handler, Some(Handler::Deferred(_))) {
            // It ends the batch, so later requests would be scanned again.
            keys.finish();
            return Ok(1);
        }
        for Scanned {
            scanner,
            bytes,
            prepared,
        } in &mut self.0[1..]
        {
            let rest = input
                .get(end..input.len().min(AHEAD_BYTES))
                .unwrap_or_default();
            if rest.is_empty() || keys.is_full() {
                break;
            }
            let Ok(Some(length)) = scanner.scan(rest, limits) else {
                *scanner = Scanner::new();
                break;
            };
            (*bytes, end, count) = (length, end + length, count + 1);
            *prepared = match are_forwarded {
                true => locate(store, scanner.request(rest)),
                false => prepare(&mut keys, database, scanner.request(rest)),
            };
        }
        keys.finish();
        Ok(count)
    }

    /// If the input is one short request, leaves its keys to be prefetched with those of other connections, and returns what is
    /// known of it.
    pub fn announce(input: &[u8], (store, database): (&Store, DatabaseId)) -> Option<Prepared> {
        if input.len() > SINGLE_BYTES {
            return None;
        }
        let mut window = Window::new();
        let scanner = &mut window.0[0].scanner;
        let Ok(Some(length)) = scanner.scan(input, &Limits::default()) else {
            *scanner = Scanner::new();
            return None;
        };
        if length < input.len() {
            return None;
        }
        let mut keys = Prefetch::new(store);
        let prepared = prepare(&mut keys, database, scanner.request(input));
        keys.postpone();
        Some(prepared)
    }

    /// Returns the size of some requests in bytes.
    pub fn bytes(&self, indices: Range<usize>) -> usize {
        self.0[indices].iter().map(|scanned| scanned.bytes).sum()
    }

    /// Returns some requests. `input` begins with the first of them.
    #[inline]
    pub fn requests<'a>(
        &'a self,
        indices: Range<usize>,
        first: &'a Scanner,
        mut input: &'a [u8],
    ) -> impl Iterator<Item = (Request<'a>, Prepared)> {
        let mut first = (indices.start == 0).then_some(first);
        self.0[indices].iter().map(
            #[inline(always)]
            move |scanned| {
                let bytes;
                (bytes, input) = input.split_at(scanned.bytes);
                (
                    first.take().unwrap_or(&scanned.scanner).request(bytes),
                    scanned.prepared,
                )
            },
        )
    }

    /// Returns a request and its size in bytes. `input` begins with it.
    #[inline(always)]
    pub fn request<'a>(
        &'a self,
        index: usize,
        first: &'a Scanner,
        input: &'a [u8],
    ) -> (Request<'a>, Prepared, usize) {
        let only = self.requests(index..index + 1, first, input).next();
        let (request, prepared) = only.expect("the range has one index");
        (request, prepared, self.0[index].bytes)
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        SPARE.set(Some(std::mem::take(&mut self.0)));
    }
}
