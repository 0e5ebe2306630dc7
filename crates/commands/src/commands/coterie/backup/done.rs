//! `COTERIE.BACKUP DONE`: records the time of the last good backup, for monitoring.

use super::{Field, Outcome, number, reply};
use crate::executor::{Control, consensus};
use crate::node::last_backup::LAST_BACKUP;

pub fn done(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    // A time in the future would silence the alert.
    let time_ms = number(call, 2)?.min(node.now_ms());
    reply(call, async move {
        consensus::set(&node, &LAST_BACKUP, time_ms).await?;
        Ok(vec![("time", Field::Number(time_ms))])
    })
}
