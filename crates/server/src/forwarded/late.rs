//! Gives forwarded requests that are late a task each, and tells their node to go on waiting.

use std::pin::pin;
use std::sync::{Arc, Weak};

use coterie_base::strand;
use coterie_cluster::transport::{Inbound, Service};
use coterie_executor::cluster::time_limit::time_limit;
use coterie_executor::node::Node;
use coterie_replication::Peer;
use coterie_replication::peers::grace::LATE_TOLD_EVERY;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use super::request::LATE_AFTER;

/// Number of late requests of one node, beyond which all its others wait, too.
const REQUESTS_MAX: usize = 4096;

/// The tasks of one node's late requests.
pub(super) struct LateTasks {
    node: Arc<Node>,
    room: Arc<Semaphore>,
    /// The connection that is being told, as long as one of the tasks holds it.
    told: Weak<Arc<Inbound>>,
}

impl LateTasks {
    pub fn new(node: Arc<Node>) -> Self {
        LateTasks {
            node,
            room: Arc::new(Semaphore::new(REQUESTS_MAX)),
            told: Weak::new(),
        }
    }

    /// Starts a task that executes and answers a request from this connection, and waits until there is room for it.
    pub async fn spawn(
        &mut self,
        from: Arc<Inbound>,
        answer: impl Future<Output = ()> + Send + 'static,
    ) {
        let known = self.told.upgrade().filter(|it| Arc::ptr_eq(&**it, &from));
        let told = known.unwrap_or_else(|| {
            let told = Arc::new(from);
            self.told = Arc::downgrade(&told);
            strand::spawn(send_notices(
                self.told.clone(),
                self.node.clone(),
                self.room.clone(),
            ));
            told
        });
        // Started before it has room: it may hold a thread that the others need to make room.
        let (give, room) = oneshot::channel();
        strand::spawn(async move {
            answer.await;
            drop((room, told));
        });
        let _ = give.send(self.room.clone().acquire_owned().await);
    }
}

/// Waits for a script or a transaction until it has taken too long, or the sender of `late` is dropped.
pub(super) async fn unless_late<T>(
    late: oneshot::Receiver<()>,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = timeout(LATE_AFTER, work) => done.ok(),
        _ = late => None,
    }
}

/// Waits for the answer to a request. If this node has relayed that to a leader, it also relays that it is late.
pub(super) async fn relay_notices<T>(
    leader: Option<Arc<Peer>>,
    origin: &Inbound,
    answer: impl Future<Output = T>,
) -> T {
    let Some(leader) = leader else {
        return answer.await;
    };
    let mut answer = pin!(answer);
    loop {
        if let Ok(answer) = timeout(LATE_TOLD_EVERY, &mut answer).await {
            return answer;
        }
        let now = Instant::now();
        if leader.postponed(now) > now {
            origin.push(Service::Execute, &[]);
        }
    }
}

/// Tells while there are long commands, key locks, back pressure or a pause, and for the time limit of their replies.
/// A disk that hangs is not waited for.
async fn send_notices(connection: Weak<Arc<Inbound>>, node: Arc<Node>, room: Arc<Semaphore>) {
    let mut until = Instant::now();
    while let Some(connection) = connection.upgrade().filter(|it| it.is_open()) {
        // Without room, the message that releases a lock may be held up too, and has to time out.
        if node.long_commands.is_any()
            || node.engine.tiering().must_wait()
            || node.pause.holds(true, node.now_ms()).is_some()
            || node.distributed.may_hold_locks() && room.available_permits() > 0
        {
            until = Instant::now() + time_limit(&node, 0);
        }
        if Instant::now() < until {
            connection.push(Service::Execute, &[]);
        }
        drop(connection);
        tokio::time::sleep(LATE_TOLD_EVERY).await;
    }
}
