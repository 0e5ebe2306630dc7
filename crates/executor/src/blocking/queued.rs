//! The wait of a client in the queues of this node, up to the next event that it must act on.

use std::sync::Arc;

use coterie_protocol::Request;
use tokio::time::Instant;

use crate::clients::blocked::{End, Waiting, Wake};
use crate::node::Node;
use crate::routing::router::{Router, Way};
use crate::session::{Origin, Session};
use crate::telemetry::statistics::Entered;
use crate::{CommandError, table};

/// A client in the queues of this node. There may be many, so it keeps nothing that its place has, too.
pub struct Queued {
    pub node: Arc<Node>,
    pub waiting: Waiting,
    pub deadline: Option<Instant>,
}

impl Queued {
    /// Waits until the client is woken or times out. `None` if its request is to be executed anew, here or elsewhere.
    pub(crate) async fn next_wake(&self) -> Option<Wake> {
        let _counted = self.count_if_limited();
        loop {
            let deadline = self
                .deadline
                .into_iter()
                .chain(self.waiting.anew_at())
                .min();
            tokio::select! {
                biased;
                wake = self.waiting.woken() => return Some(wake),
                () = self.node.blocked.route_checks.due(deadline) => {}
            }
            if is_past(self.deadline) {
                if self.waiting.time_out() {
                    return Some(Wake::Ended(End::TimedOut));
                }
            } else if self.is_outdated() && self.waiting.take_turn() {
                return None;
            }
            // While another thread serves the client, the next check may be due at once.
            tokio::task::yield_now().await;
        }
    }

    /// Counts the client for `INFO` if it has a timeout.
    pub(crate) fn count_if_limited(&self) -> Option<Entered<'_>> {
        (self.deadline).map(|_| self.node.statistics.limited_waits.enter())
    }

    /// Returns whether time alone may have brought a result, or another node has the keys by now.
    fn is_outdated(&self) -> bool {
        let interest = self.waiting.interest();
        let way = || way_of(&self.node, &interest.origin, interest.request.request());
        is_past(self.waiting.anew_at()) || !matches!(way(), None | Some(Ok(Way::Here(..))))
    }
}

fn is_past(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time <= Instant::now())
}

/// Returns where a request would be executed now; `None` on a single node.
pub fn way_of(
    node: &Arc<Node>,
    origin: &Origin,
    request: Request<'_>,
) -> Option<Result<Way, CommandError>> {
    let replication = node.replication()?;
    let routes = replication.is_clustered().then(|| replication.routes())?;
    let router = Router {
        node,
        replication,
        routes: &routes,
        session: &Session::of(origin.clone()),
    };
    Some(table::find(request).and_then(|command| router.route(command.spec, request)))
}
