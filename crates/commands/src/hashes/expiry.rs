//! Commands on the expiry of hash fields.

use coterie_executor::{Call, CommandResult};

use crate::expiry::elements::{FIELDS, persist, reply_with_expiries, set_times};
use crate::expiry::{MILLISECONDS, SECONDS, UNIX_MILLISECONDS, UNIX_SECONDS};

/// `HEXPIRE`: lets fields expire after some seconds.
pub fn hexpire(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, FIELDS, SECONDS, "hexpire")
}

/// `HPEXPIRE`: lets fields expire after some milliseconds.
pub fn hpexpire(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, FIELDS, MILLISECONDS, "hpexpire")
}

/// `HEXPIREAT`: lets fields expire at a Unix time in seconds.
pub fn hexpireat(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, FIELDS, UNIX_SECONDS, "hexpireat")
}

/// `HPEXPIREAT`: lets fields expire at a Unix time in milliseconds.
pub fn hpexpireat(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, FIELDS, UNIX_MILLISECONDS, "hpexpireat")
}

/// `HPERSIST`: removes the expiry of fields.
pub fn hpersist(call: &mut Call<'_, '_>) -> CommandResult {
    persist(call, FIELDS)
}

/// `HTTL`: returns the remaining seconds until fields expire.
pub fn httl(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, FIELDS, SECONDS)
}

/// `HPTTL`: returns the remaining milliseconds until fields expire.
pub fn hpttl(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, FIELDS, MILLISECONDS)
}

/// `HEXPIRETIME`: returns when fields expire, as a Unix time in seconds.
pub fn hexpiretime(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, FIELDS, UNIX_SECONDS)
}

/// `HPEXPIRETIME`: returns when fields expire, as a Unix time in milliseconds.
pub fn hpexpiretime(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, FIELDS, UNIX_MILLISECONDS)
}
