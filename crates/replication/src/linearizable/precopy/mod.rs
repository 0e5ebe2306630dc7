//! Copies the payload of a large change to followers before the leader logs it, so that later changes don't wait behind it.
//!
//! The payload travels in calls beside the stream. The stream then has a batch of that one change, with a reference in place of
//! its payload (`linearizable/parts.rs`). A follower that no longer has the payload ends the stream, and gets the whole change
//! with the next one. So only latency depends on the times here.
//!
//! | Message | Content, little-endian |
//! | --- | --- |
//! | call | [`SLICE`], the payload's random id `u64`, the slice's offset `u32`, whether it is the last `u8`, the slice |
//! | answer | 1 if the slice was taken, and else 0. That to the last one comes when the follower is ready to log it. |

mod receive;
mod send;

use std::time::Duration;

pub use receive::Precopies;
pub(crate) use send::Sent;

/// First byte of a call.
pub(crate) const SLICE: u8 = 0x68;
/// Size of a batch with one change, without its payload.
pub(crate) const FRONT_BYTES: usize = 53;
/// How long a follower keeps a payload after its last slice.
const KEPT_FOR: Duration = Duration::from_secs(10);

const TAKEN: [u8; 1] = [1];
const REFUSED: [u8; 1] = [0];
