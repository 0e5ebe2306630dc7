//! Notes the errors that a paused node causes, so that a test that has failed can tell whether a pause explains it.

use std::cell::RefCell;

use super::reply::Reply;

thread_local! {
    static ERROR: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Takes note of a reply to this thread.
pub(super) fn note(reply: &Reply) {
    if reply.is_error("NOQUORUM") || reply.is_error("CLUSTERDOWN") {
        ERROR.set(Some(reply.to_string()));
    }
}

/// Returns and forgets such an error, if this thread has read one since it last sent anything.
pub fn take_error() -> Option<String> {
    ERROR.take()
}
