//! The state that the stages of a request work on.

use std::sync::Arc;

use coterie_protocol::Request;

use crate::batch::Batch;
use crate::node::Node;
use crate::session::Session;
use crate::table::Command;

/// A request with its command.
pub(crate) type Found<'r> = (&'static Command, Request<'r>);

/// The state that the stages work on.
pub struct Context<'c> {
    pub node: &'c Arc<Node>,
    pub session: &'c mut Session,
    /// The replies so far.
    pub out: &'c mut Vec<u8>,
    pub batch: &'c mut Batch,
}

impl<'c> Context<'c> {
    #[inline(always)]
    pub fn new(
        node: &'c Arc<Node>,
        session: &'c mut Session,
        out: &'c mut Vec<u8>,
        batch: &'c mut Batch,
    ) -> Self {
        Context {
            node,
            session,
            out,
            batch,
        }
    }

    /// Borrows it for a shorter time. A call on the copy lets the original stay in registers.
    #[inline(always)]
    pub(crate) fn reborrow(&mut self) -> Context<'_> {
        Context::new(self.node, self.session, self.out, self.batch)
    }
}
