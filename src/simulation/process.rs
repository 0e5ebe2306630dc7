//! Puts a node together as `running/` does, without Raft and SWIM. It has a runtime of its own, so it can be frozen and
//! killed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::clock::Clock;
use coterie_cluster::transport::endpoint::Endpoints;
use coterie_cluster::transport::{CallId, Handler, Inbound, Options, Service, Transport};
use coterie_config::Config;
use coterie_disk::wal::simulated::Disk;
use coterie_engine::{Engine, ExpiryCycle};
use coterie_executor::blocking::serve_always;
use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::made_up::{self, MadeUp};
use coterie_executor::distributed::resolve_abandoned;
use coterie_executor::node::Node;
use coterie_feeds::{changes, regions};
use coterie_protocol::NodeId;
use coterie_replication::wire::leases::LEASE;
use coterie_replication::{Replication, Task};
use coterie_server::forwarded::Executors;
use tokio::runtime::{Builder, Runtime};

use super::Ms;
use super::delegate::Delegate;
use super::network::{Content, Packet, Plug, address};

pub struct Process {
    pub runtime: Runtime,
    pub node: Arc<Node>,
    pub replication: Arc<Replication>,
    pub disk: Disk,
    pub delegate: Delegate,
    /// The time that the clock of the runtime shows.
    pub ran_until: Ms,
}

impl Process {
    pub fn start(
        engine: Engine,
        (config, view): (&Config, &ClusterView),
        (clock, plug): (Clock, Plug),
        is_back: bool,
        (now, life_ms): (Ms, Ms),
    ) -> Process {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build();
        let runtime = runtime.expect("a runtime");
        let _inside = runtime.enter();
        let disk = Disk::of(engine.log());
        let node = Node::new(
            engine,
            config.clone(),
            clock.clone(),
            coterie_commands::known_commands(),
        );
        let (engine, topology) = (node.engine.clone(), view.topology.clone());
        let transport = transport(&node, view, plug);
        if is_back {
            engine.resume_linearizable();
        }
        let replication = Replication::new(
            view.own,
            engine,
            transport,
            topology.clone(),
            clock,
            is_back,
        );
        replication.begin_life(life_ms);
        replication.configure(config);
        let cluster = MadeUp {
            view: view.clone(),
            proposals: Arc::default(),
            acknowledged: 0.into(),
        };
        node.enter_cluster(Arc::new(cluster), Some(replication.clone()));
        replication.set_topology(topology);
        tokio::spawn(follow_log(replication.clone()));
        let tasks = [
            Task::Silence,
            Task::Elections,
            Task::Leases,
            Task::LeaseLimit,
            Task::LogIndex,
            Task::UsedKeys,
        ];
        for task in tasks
            .into_iter()
            .chain(config.disk_tier.then_some(Task::Repair))
        {
            tokio::spawn(task.run(replication.clone()));
        }
        tokio::spawn(expire_keys(node.clone()));
        tokio::spawn(serve_always(node.clone()));
        tokio::spawn(resolve_abandoned(node.clone(), replication.clone()));
        Process {
            delegate: Delegate::start(&replication),
            runtime,
            node,
            replication,
            disk,
            ran_until: now,
        }
    }

    /// Receives packets, and runs all tasks until each of them waits.
    pub fn run(&mut self, now: Ms, packets: Vec<Packet>) {
        self.runtime.block_on(async {
            if now > self.ran_until {
                tokio::time::advance(Duration::from_millis(now - self.ran_until)).await;
            }
            packets.into_iter().for_each(|packet| self.receive(packet));
            // A paused clock moves on when no task is ready.
            tokio::time::sleep(Duration::from_millis(1)).await;
        });
        self.ran_until = now + 1;
    }

    fn receive(&self, Packet { from, content, .. }: Packet) {
        match content {
            Content::Connection(stream) => self.replication.transport.accept(stream, address(from)),
            Content::Bytes(pipe, bytes) => pipe.lock().receive(bytes),
            Content::Datagram(payload) => {
                let payload = payload.strip_prefix(LEASE).expect("only leases");
                self.replication
                    .lease_message(made_up::id(from + 1), None, payload);
            }
        }
    }

    /// Syncs the log at once.
    pub fn sync(&mut self) {
        let _inside = self.runtime.enter();
        self.node.engine.log().request_sync();
        while self.disk.begin() {
            self.disk.finish();
        }
    }
}

fn transport(node: &Arc<Node>, view: &ClusterView, plug: Plug) -> Arc<Transport> {
    let (topology, layout) = (&view.topology, node.engine.store().layout());
    let address = topology.members[&view.own].internal;
    let mut options = Options::new(address, topology.cluster, view.own, layout);
    options.clock = node.clock().clone();
    options.broken_after = Duration::from_secs(2);
    let dispatch = Dispatch {
        node: Arc::downgrade(node),
        endpoints: Endpoints::default(),
        executors: Executors::default(),
    };
    changes::register(&dispatch.endpoints, node);
    regions::apply::register(&dispatch.endpoints, node);
    Transport::simulated(options, Arc::new(dispatch), Arc::new(plug))
}

async fn expire_keys(node: Arc<Node>) {
    let mut cycle = ExpiryCycle::default();
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        cycle.step(&node.engine, 64, node.now_ms());
    }
}

async fn follow_log(replication: Arc<Replication>) {
    let mut progress = replication.engine.log().progress_watch();
    while progress.changed().await.is_ok() {
        replication.waiters.marks_moved();
    }
}

/// Passes messages on. It does not keep the node alive, since thousands of nodes end in one test.
struct Dispatch {
    node: Weak<Node>,
    endpoints: Endpoints,
    executors: Executors,
}

impl Dispatch {
    fn node(&self) -> Arc<Node> {
        self.node.upgrade().expect("the node outlives its tasks")
    }

    fn replication(&self) -> Arc<Replication> {
        self.node().replication().expect("a cluster").clone()
    }
}

impl Handler for Dispatch {
    fn received(&self, from: &Arc<Inbound>, service: Service, call: Option<CallId>, body: Bytes) {
        match (service, call) {
            (Service::Execute, Some(call)) => {
                self.executors.received(&self.node(), from, call, body)
            }
            (_, Some(call)) if self.endpoints.take(from, service, call, &body) => {}
            _ => self.replication().received(from, service, call, body),
        }
    }

    fn pushed(&self, from: NodeId, service: Service, body: Bytes) {
        self.replication().pushed(from, service, &body);
    }

    fn link_changed(&self, peer: NodeId, up: bool) {
        self.replication().link_changed(peer, up);
    }
}
