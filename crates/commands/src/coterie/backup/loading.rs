//! `COTERIE.BACKUP LOADING`: keeps clients from the data during a restore or import, and lets them in again.

use coterie_executor::metadata::restore::RESTORING;
use coterie_executor::{CommandError, Control, consensus};

use super::Outcome;
use crate::acl;

pub fn loading(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_restore(call)?;
    let is_on = match &call.request.arg(2).to_ascii_lowercase()[..] {
        b"on" => true,
        b"off" => false,
        _ => return Err(CommandError::Syntax),
    };
    let node = call.node.clone();
    Ok(call.defer_ok(async move { consensus::set(&node, &RESTORING, is_on).await }))
}
