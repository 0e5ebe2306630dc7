//! Reads the body of a request, within limits on its size and its time.

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_base::working_memory::{Consumer, Reservation, SMALL_BYTES};
use coterie_executor::{CommandError, working_memory};
use flate2::bufread::MultiGzDecoder;
use futures_util::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::HeaderMap;
use hyper::body::{Body as _, Incoming};
use hyper::header::CONTENT_ENCODING;
use tokio::time::{Instant, timeout_at};

use super::{ApiError, Connection, ErrorKind};

/// Each this many bytes of a body extend its time limit by a millisecond, so that slow links can send large ones.
const BYTES_PER_MS: usize = 64;
/// Size of which a conversion takes about a millisecond.
const OFFLOAD_BYTES: usize = 256 * 1024;
/// Highest compression ratio of gzip.
const GZIP_RATIO_MAX: usize = 1032;

/// Returns the whole body, decompressed.
pub async fn read(
    connection: &Arc<Connection>,
    headers: &HeaderMap,
    body: &mut Incoming,
) -> Result<Bytes, ApiError> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    let limit = connection.node.config.load().api_max_body_size;
    let is_compressed = is_compressed(headers)?;
    check_size(body.size_hint().lower(), limit)?;
    // Most bodies arrive with their head, and need no timer and no copy.
    let first = next(body).now_or_never().transpose()?;
    let mut bytes = first.flatten().unwrap_or_default();
    check_size(bytes.len() as u64, limit)?;
    if !body.is_end_stream() {
        bytes = Box::pin(read_rest(connection, bytes.to_vec(), body, limit)).await?;
    }
    if is_compressed {
        bytes = Box::pin(decompress(connection, bytes, limit)).await?;
    }
    Ok(connection.charged(bytes))
}

async fn read_rest(
    connection: &Arc<Connection>,
    mut bytes: Vec<u8>,
    body: &mut Incoming,
    limit: u64,
) -> Result<Bytes, ApiError> {
    let _in_progress = connection.begin_request()?;
    let mut deadline = Instant::now() + connection.request_timeout();
    let mut memory = connection
        .node
        .engine
        .working_memory()
        .reservation(Consumer::Client);
    loop {
        let _charge = connection.charge_reserved(bytes.len());
        let earned = Duration::from_millis((bytes.len() / BYTES_PER_MS) as u64);
        let more = timeout_at(deadline + earned, next(body)).await;
        let Some(more) = more.map_err(|_| ApiError::too_slow())?? else {
            return Ok(bytes.into());
        };
        check_size((bytes.len() + more.len()) as u64, limit)?;
        connection.check_memory(more.len())?;
        bytes.extend_from_slice(&more);
        if bytes.len() > SMALL_BYTES {
            let began = Instant::now();
            admit(&mut memory, bytes.len() + body.size_hint().lower() as usize).await?;
            deadline += began.elapsed();
        }
    }
}

/// Reserves room for a body, and for the commands that are made of it.
async fn admit(memory: &mut Reservation, bytes: usize) -> Result<(), CommandError> {
    Ok(working_memory::admit(memory, 2 * bytes).await?)
}

/// Drops what has arrived of a body. Returns whether that was all of it.
pub fn discard(body: &mut Incoming) -> bool {
    while !body.is_end_stream() {
        match next(body).now_or_never() {
            Some(Ok(Some(_))) => {}
            last => return matches!(last, Some(Ok(None))),
        }
    }
    true
}

/// Returns the next bytes of a body; `None` at its end.
async fn next(body: &mut Incoming) -> Result<Option<Bytes>, ApiError> {
    match body.frame().await.transpose() {
        Ok(frame) => Ok(frame.and_then(|frame| frame.into_data().ok())),
        Err(error) => Err(ApiError::invalid(format!(
            "The body is incomplete: {error}."
        ))),
    }
}

fn is_compressed(headers: &HeaderMap) -> Result<bool, ApiError> {
    let lines = headers.get_all(CONTENT_ENCODING).into_iter();
    let names = lines
        .flat_map(|it| it.as_bytes().split(|byte| *byte == b','))
        .map(<[u8]>::trim_ascii);
    let mut codings = names.filter(|it| !it.is_empty() && !it.eq_ignore_ascii_case(b"identity"));
    let is_gzip =
        |name: &[u8]| name.eq_ignore_ascii_case(b"gzip") || name.eq_ignore_ascii_case(b"x-gzip");
    match (codings.next(), codings.next()) {
        (None, _) => Ok(false),
        (Some(name), None) if is_gzip(name) => Ok(true),
        _ => Err(ApiError::new(
            ErrorKind::MediaType,
            "The only supported Content-Encoding is gzip.",
        )),
    }
}

/// Decompresses gzip into at most `limit` bytes.
pub async fn decompress(
    connection: &Arc<Connection>,
    compressed: Bytes,
    limit: u64,
) -> Result<Bytes, ApiError> {
    let most = compressed
        .len()
        .saturating_mul(GZIP_RATIO_MAX)
        .min(limit as usize);
    let held = (
        connection.begin_request()?,
        connection.charge_reserved(most),
    );
    let mut memory = connection
        .node
        .engine
        .working_memory()
        .reservation(Consumer::Client);
    let work = move || {
        let (_held, mut bytes) = (held, Vec::new());
        let mut decoder = MultiGzDecoder::new(&compressed[..]);
        loop {
            let read = (&mut decoder)
                .take(SMALL_BYTES as u64)
                .read_to_end(&mut bytes);
            let read = read.map_err(|error| {
                ApiError::invalid(format!("The body is not valid gzip: {error}."))
            })?;
            check_size(bytes.len() as u64, limit)?;
            if read < SMALL_BYTES {
                return Ok(Bytes::from(bytes));
            }
            memory
                .try_resize(2 * bytes.len())
                .map_err(CommandError::from)?;
        }
    };
    convert(most, work).await
}

fn check_size(bytes: u64, limit: u64) -> Result<(), ApiError> {
    if bytes <= limit {
        return Ok(());
    }
    let message =
        format!("The body exceeds api-max-body-size, which is {limit} bytes after decompression.");
    Err(ApiError::new(ErrorKind::TooLarge, message))
}

/// Does work that goes through this many bytes: on another thread, if it would hold up the worker's other clients.
pub async fn convert<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= OFFLOAD_BYTES {
        return work();
    }
    offload(work).await
}
