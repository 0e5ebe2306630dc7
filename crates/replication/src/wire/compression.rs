//! Compresses messages that copy data between nodes. A compressed message is [`MARK`] and a Zstandard frame.

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_disk::tier::compression;

use crate::wire::Malformed;

/// No other message begins with it: it is neither an epoch nor a variant in postcard's encoding.
const MARK: [u8; 8] = [0xfe; 8];
/// A smaller message is not worth two switches of threads.
const BYTES_MIN: usize = 2048;
/// No compressed message expands to more.
const BYTES_MAX: usize = 16 << 20;

/// Returns a message in its compressed form, if that is smaller.
pub(crate) async fn compress(body: &[u8]) -> Option<Vec<u8>> {
    if !(BYTES_MIN..=BYTES_MAX).contains(&body.len()) {
        return None;
    }
    let body = body.to_vec();
    offload(move || Some([&MARK[..], &compression::compress(&body)?].concat())).await
}

/// Returns the original of a message that may be compressed.
pub(crate) async fn expand(body: &Bytes) -> Result<Bytes, Malformed> {
    if !body.starts_with(&MARK) {
        return Ok(body.clone());
    }
    let frame = body.slice(MARK.len()..);
    let expanded = offload(move || compression::decompress(&frame, BYTES_MAX)).await;
    expanded.map(Bytes::from).map_err(|_| Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_expand_within_the_limit() {
        let body = Bytes::from(vec![7; BYTES_MIN]);
        let sent = Bytes::from(compress(&body).await.unwrap());
        assert_eq!(expand(&sent).await.unwrap(), body);
        assert_eq!(expand(&body).await.unwrap(), body);
        assert_eq!(expand(&sent.slice(..sent.len() - 1)).await, Err(Malformed));

        let large = vec![0; BYTES_MAX + 1];
        assert_eq!(compress(&large).await, None);
        let sent = [&MARK[..], &compression::compress(&large).unwrap()].concat();
        assert!(expand(&sent.into()).await.is_err());
    }
}
