//! The network between two regions, and the client port at which a standby asks for its link.

use std::sync::Arc;

use coterie_base::test_hooks::{OwnedReadHalf, TcpStream, random_range, select, simulated};
use coterie_cluster::transport::simulated::Wires;
use coterie_executor::feeds::region_link::HeardBarrier;
use coterie_executor::node::Node;
use coterie_feeds::regions::link::sender;
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::simulation::faults::{Fault, disturb};
use crate::simulation::machine::Machine;
use crate::simulation::network::{Content, Network, address};
use crate::simulation::{Ms, one_of};

/// Number of machines in both regions at most. Each is known by its client port, which is below this.
pub const PORTS: usize = 10;

pub struct Wan(Network);

impl Wan {
    pub fn open() -> Wan {
        let mut network = Network::new(PORTS, one_of(&[1, 8]));
        network.delay = one_of(&[0, 10, 40]);
        let plugs = Vec::from_iter((0..PORTS).map(|it| network.plug(it)));
        simulated::set_dialer(move |from, to| plugs[usize::from(from)].connect(address(to.into())));
        Wan(network)
    }

    /// Begins a fault of all connections.
    pub fn fail(&mut self, now: Ms) {
        let fault = one_of(&[Fault::Cut, Fault::Reset, Fault::Reject, Fault::Loss]);
        let until = now + random_range(1..one_of(&[50, 600]));
        self.begin(fault, now, until);
    }

    pub fn begin(&mut self, fault: Fault, now: Ms, until: Ms) {
        tracing::info!(ms = now, until, "FAULT {fault:?} between the regions");
        let paths = (0..PORTS * PORTS).map(|it| (it / PORTS, it % PORTS));
        disturb(&mut self.0, fault, paths.collect(), until);
    }

    pub fn deliver(&mut self, now: Ms, machines: &[Machine]) {
        self.0.collect(now);
        for machine in machines {
            for packet in self.0.arrivals(machine.config.port.into(), now) {
                match (packet.content, &machine.process) {
                    (Content::Bytes(pipe, bytes), _) => pipe.lock().receive(bytes),
                    (Content::Connection(stream), Some(it)) => {
                        drop(it.runtime.spawn(serve(it.node.clone(), stream)))
                    }
                    _ => {}
                }
            }
        }
    }
}

async fn serve(node: Arc<Node>, stream: TcpStream) -> Option<()> {
    let (mut reader, mut writer) = stream.into_split();
    let (mut input, barrier) = (Vec::new(), Arc::new(HeardBarrier::default()));
    let hello = receive(&mut reader, &mut input).await?;
    let mut frames = sender::begin(
        &node,
        postcard::from_bytes(&hello).expect("a hello"),
        barrier.clone(),
    )
    .ok()?;
    writer.write_all(b"+OK\r\n").await.ok()?;
    loop {
        select! {
            ack = receive(&mut reader, &mut input) => {
                sender::acknowledge(&node, &barrier, postcard::from_bytes(&ack?).expect("an acknowledgement"));
            }
            frame = frames.recv() => writer.write_all(&frame?).await.ok()?,
        }
    }
}

/// Returns the last argument of the next command.
async fn receive(reader: &mut OwnedReadHalf, input: &mut Vec<u8>) -> Option<Vec<u8>> {
    loop {
        if let Ok(Some((OwnedFrame::Array(mut words), bytes))) = decode(input)
            && let Some(OwnedFrame::BulkString(message)) = words.pop()
        {
            input.drain(..bytes);
            return Some(message);
        }
        reader
            .read_buf(input)
            .await
            .ok()
            .filter(|bytes| *bytes > 0)?;
    }
}
