//! Whether a restore or import is unfinished, which is an agreed value. It outlasts the tool that has set it.

use std::sync::atomic::Ordering::Relaxed;

use super::agreed_value::{AgreedValue, Importance};

pub const RESTORING: AgreedValue<bool> = AgreedValue {
    name: "restoring",
    importance: Importance::Needed,
    if_damaged: "If you delete it, clients can use the data of an unfinished restore or import",
    predates_checksum: false,
    side_file: None,
    encode: |is_on| is_on.to_string().into(),
    decode: |text| str::from_utf8(text).ok()?.parse().ok(),
    current: |node| node.is_restoring.load(Relaxed),
    apply: |node, is_on| node.is_restoring.store(is_on, Relaxed),
};
