//! Connects a node's part in moves to the simulated consensus.

use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_cluster::topology::{BoxFuture, Fetch, Participant, Report, Reporter, Topology};
use coterie_protocol::{Epoch, Incarnation};
use coterie_replication::Replication;
use tokio::sync::{mpsc, watch};

use crate::running::cluster::plane::Plane;

/// Messages between a node and the consensus.
pub struct Mailbox {
    /// The epoch that the node is told when it reports.
    pub agreed: Option<Epoch>,
    pub reports: Vec<Report>,
    /// The incarnation whose log has lost its end.
    pub spent: Option<Incarnation>,
}

struct ToMailbox(Arc<Mutex<Mailbox>>);

impl Reporter for ToMailbox {
    fn report(&self, report: Report) -> BoxFuture<'static, Option<Epoch>> {
        let mut mailbox = self.0.lock();
        mailbox.reports.push(report);
        Box::pin(std::future::ready(mailbox.agreed))
    }
}

pub struct Delegate {
    pub mailbox: Arc<Mutex<Mailbox>>,
    pub topologies: watch::Sender<Arc<Topology>>,
    pub orders: mpsc::Sender<Vec<Fetch>>,
}

impl Delegate {
    /// Starts its tasks on the current runtime.
    pub fn start(replication: &Arc<Replication>) -> Delegate {
        let mailbox = Arc::new(Mutex::new(Mailbox {
            agreed: None,
            reports: Vec::new(),
            spent: None,
        }));
        let (own, topology) = (
            replication.peers.own().id,
            replication.routes().topology.clone(),
        );
        let plane = Arc::new(Plane(replication.clone()));
        let reporter = Arc::new(ToMailbox(mailbox.clone()));
        let participant = Participant::new(own, plane, reporter, topology.clone());
        let ((topologies, published), (orders, mut received_orders)) =
            (watch::channel(topology), mpsc::channel(4));
        tokio::spawn(async move {
            let leaders = futures_util::stream::pending();
            participant
                .run(published, leaders, &mut received_orders)
                .await;
        });
        tokio::spawn(report_lost_log(replication.clone(), mailbox.clone()));
        Delegate {
            mailbox,
            topologies,
            orders,
        }
    }
}

async fn report_lost_log(replication: Arc<Replication>, mailbox: Arc<Mutex<Mailbox>>) {
    loop {
        replication.log_lost.notified().await;
        mailbox.lock().spent = replication.incarnation();
    }
}
