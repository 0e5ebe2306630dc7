//! Reserves working memory for commands, and decides whether one that was refused waits for it.

use std::time::Duration;

use coterie_base::working_memory::{
    Consumer, PoolExhausted, Reservation, SMALL_BYTES, unmet_demand,
};
use coterie_engine::transaction::long_commands::End;
use coterie_protocol::Request;
use coterie_store::Weighed;
use coterie_store::effect::Effect;
use tokio::time::{Instant, timeout};

use crate::call::size::request_bytes;
use crate::cluster::time_limit::time_limit;
use crate::delay::Delay;
use crate::node::Node;
use crate::session::Session;
use crate::{CommandError, CommandResult};

/// Longest wait of a request for room. Stalled clients lose their memory well within it.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(5);

/// Reserves a command's working set, before anything is changed.
#[inline]
pub fn reserve(node: &Node, bytes: usize) -> Result<Option<Reservation>, CommandError> {
    match bytes <= SMALL_BYTES {
        true => Ok(None),
        false => Ok(Some(reserve_now(node, Consumer::Command, bytes)?)),
    }
}

/// The same for copies of this many elements of a collection, and an effect for each.
#[inline]
pub fn reserve_copies(
    node: &Node,
    of: impl Weighed,
    count: usize,
) -> Result<Option<Reservation>, CommandError> {
    reserve(
        node,
        count * (of.element_bytes() + size_of::<Vec<u8>>() + size_of::<Effect<'_>>()),
    )
}

/// The reservation of a working set whose size shows only as it is built.
pub struct WorkingSet<'n> {
    node: &'n Node,
    bytes: usize,
    reservation: Option<Reservation>,
}

impl<'n> WorkingSet<'n> {
    pub fn new(node: &'n Node) -> Self {
        WorkingSet {
            node,
            bytes: 0,
            reservation: None,
        }
    }

    #[inline]
    pub fn grow(&mut self, bytes: usize) -> CommandResult {
        self.bytes = self.bytes.saturating_add(bytes);
        match &mut self.reservation {
            Some(reservation) => reservation.try_resize(self.bytes)?,
            None => self.reservation = reserve(self.node, self.bytes)?,
        }
        Ok(())
    }
}

/// Checks that the reply of a write fits, before anything is changed. Afterwards it can't be refused (I3).
#[inline]
pub fn check_reply(node: &Node, bytes: usize) -> CommandResult {
    if bytes > SMALL_BYTES {
        // The margin covers its headers, and the rounding of reservations.
        drop(reserve_now(
            node,
            Consumer::Reply,
            bytes.saturating_add(SMALL_BYTES),
        )?);
    }
    Ok(())
}

/// Counts a buffer that exists already.
pub fn charge(node: &Node, consumer: Consumer, bytes: usize) -> Option<Reservation> {
    (bytes > SMALL_BYTES).then(|| {
        let mut reservation = node.engine.working_memory().reservation(consumer);
        reservation.resize(bytes);
        reservation
    })
}

#[cold]
fn reserve_now(
    node: &Node,
    consumer: Consumer,
    bytes: usize,
) -> Result<Reservation, PoolExhausted> {
    let mut reservation = node.engine.working_memory().reservation(consumer);
    reservation.try_resize(bytes).map(|()| reservation)
}

/// Resizes the reservation of a request that is arriving, and waits for room if others have it.
pub async fn admit(reservation: &mut Reservation, bytes: usize) -> Result<(), PoolExhausted> {
    let pool = reservation.pool().clone();
    if bytes <= pool.limit() {
        let more = pool.reserve(Consumer::Client, bytes.saturating_sub(reservation.bytes()));
        if let Ok(Ok(room)) = timeout(WAIT_MAX, more).await {
            drop(room);
            return reservation.try_overdraw(bytes);
        }
    }
    reservation.try_resize(bytes)
}

/// Returns the wait of a request that this thread has just refused and undone; `None` if it can never fit, or has waited enough.
pub(crate) fn delay(node: &Node, session: &mut Session, request: Request<'_>) -> Option<Delay> {
    let (pool, needed) = (node.engine.working_memory(), unmet_demand());
    let kept = request_bytes(request) + session.queued_bytes() + session.outstanding.memory.bytes();
    let patience = match session.origin.forwarded {
        // Its node must learn that nothing was done before it gives up.
        true => time_limit(node, 0) / 2,
        false => WAIT_MAX,
    };
    let now = Instant::now();
    let deadline = *session
        .outstanding
        .memory_deadline
        .get_or_insert(now + patience);
    (needed.saturating_add(kept) <= pool.limit() && now < deadline)
        .then(|| Delay::Behind(End::of_shortage(pool.clone(), needed, deadline)))
}
