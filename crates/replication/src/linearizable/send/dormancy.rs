//! Lets the stream to a peer that follows this node in no partition pass over the log without reading it.

use coterie_disk::wal::LogOffset;
use coterie_protocol::Epoch;

use super::Sending;

/// The finding that no record after an offset concerns the peer. Only a new topology or a new term can change that.
pub(super) struct Dormancy {
    epoch: Epoch,
    terms_begun: u64,
    from: LogOffset,
}

impl Sending<'_> {
    /// Returns whether the growth of the log is not worth a wakeup. A new term or replica notifies the peer.
    pub(super) fn is_dormant(&mut self) -> bool {
        if self.dormant_from().is_none() {
            let (engine, leaders) = (
                &self.replication.engine,
                &self.replication.linearizable.leaders,
            );
            let (routes, terms_begun) = (self.replication.routes(), leaders.terms_begun());
            let is_led = |id| {
                leaders.leads(id) || leaders.is_releasing(id) || engine.store().voted_term(id).1
            };
            let follows =
                |id: &_| routes.route(*id).all_holders() & self.peer.bit() != 0 && is_led(*id);
            self.followed = (self.followed.into_iter().chain(engine.store().ids())).find(follows);
            self.dormancy = self.followed.is_none().then(|| Dormancy {
                epoch: routes.epoch,
                terms_begun,
                from: engine.log().appended(),
            });
        }
        self.dormancy.is_some()
    }

    /// Returns from where on the log, as far as it went before this call, has nothing for the peer.
    pub(super) fn dormant_from(&self) -> Option<LogOffset> {
        let Dormancy {
            epoch,
            terms_begun,
            from,
        } = *self.dormancy.as_ref()?;
        (epoch == self.replication.routes().epoch
            && terms_begun == self.replication.linearizable.leaders.terms_begun())
        .then_some(from)
    }
}
