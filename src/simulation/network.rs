//! Connections and datagrams in memory. A connection keeps its order and waits at a cut; a datagram does neither.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak, mpsc};
use std::task::{Context, Poll, Waker};

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::{TcpStream, random_range};
use coterie_cluster::transport::simulated::Wires;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Ms, one_in};

/// Returns the address of a machine. No socket is ever opened for it.
pub fn address(machine: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], machine as u16 + 1))
}

fn machine_at(address: SocketAddr) -> usize {
    usize::from(address.port()) - 1
}

/// One direction of a connection.
#[derive(Default)]
pub struct Pipe {
    name: u64,
    arrived: Vec<u8>,
    has_ended: bool,
    reader: Option<Waker>,
    /// When the last bytes that were sent arrive.
    busy_until: Ms,
}

impl Pipe {
    fn new() -> Arc<Mutex<Pipe>> {
        let name = random_range(0..u64::MAX);
        Arc::new(Mutex::new(Pipe {
            name,
            ..Pipe::default()
        }))
    }

    /// Accepts bytes; `None` is the end.
    pub fn receive(&mut self, bytes: Option<Vec<u8>>) {
        match bytes {
            Some(bytes) if !self.has_ended => self.arrived.extend(bytes),
            _ => self.has_ended = true,
        }
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

pub enum Content {
    /// The far end of a new connection.
    Connection(TcpStream),
    Bytes(Arc<Mutex<Pipe>>, Option<Vec<u8>>),
    Datagram(Vec<u8>),
}

pub struct Packet {
    pub from: usize,
    to: usize,
    pub content: Content,
}

/// Where a machine hands its packets to the network.
#[derive(Clone, Debug)]
pub struct Plug {
    machine: usize,
    packets: mpsc::Sender<Packet>,
}

impl Plug {
    fn send(&self, to: usize, content: Content) {
        let from = self.machine;
        // The network is gone at the end of a run.
        let _ = self.packets.send(Packet { from, to, content });
    }
}

impl Wires for Plug {
    fn connect(&self, to: SocketAddr) -> TcpStream {
        let end = |machine, to, read, pipe| {
            let plug = Plug {
                machine,
                ..self.clone()
            };
            TcpStream::Simulated(Box::new(Reader(read)), Box::new(Writer { plug, to, pipe }))
        };
        let (to, there, back) = (machine_at(to), Pipe::new(), Pipe::new());
        let far = end(to, self.machine, Arc::clone(&there), Arc::clone(&back));
        self.send(to, Content::Connection(far));
        end(self.machine, to, back, there)
    }

    fn send_datagram(&self, to: SocketAddr, payload: &[u8]) {
        self.send(machine_at(to), Content::Datagram(payload.to_vec()));
    }
}

struct Reader(Arc<Mutex<Pipe>>);

impl AsyncRead for Reader {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut pipe = self.0.lock();
        if pipe.arrived.is_empty() && !pipe.has_ended {
            pipe.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = pipe.arrived.len().min(buffer.remaining());
        buffer.put_slice(pipe.arrived.drain(..count).as_slice());
        Poll::Ready(Ok(()))
    }
}

struct Writer {
    plug: Plug,
    to: usize,
    pipe: Arc<Mutex<Pipe>>,
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.plug.send(
            self.to,
            Content::Bytes(self.pipe.clone(), Some(bytes.to_vec())),
        );
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.plug
            .send(self.to, Content::Bytes(self.pipe.clone(), None));
        Poll::Ready(Ok(()))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.plug
            .send(self.to, Content::Bytes(self.pipe.clone(), None));
    }
}

/// The way from one machine to another.
#[derive(Default)]
pub struct Path {
    pub cut_until: Ms,
    /// Until then, some packets are lost: datagrams for good, bytes until they are sent again.
    pub lossy_until: Ms,
    under_way: Vec<(Ms, Packet)>,
    pipes: Vec<Weak<Mutex<Pipe>>>,
}

impl Path {
    /// Ends its connections at once. What is under way on them is lost.
    pub fn reset(&mut self) {
        for pipe in self.pipes.drain(..).filter_map(|pipe| pipe.upgrade()) {
            pipe.lock().receive(None);
        }
    }

    /// Loses the datagrams that are under way.
    pub fn lose_datagrams(&mut self) {
        self.under_way
            .retain(|(_, packet)| !matches!(packet.content, Content::Datagram(_)));
    }

    /// Loses the bytes that are under way, as a sender without power does.
    pub fn lose_bytes(&mut self) {
        self.under_way
            .retain(|(_, packet)| !matches!(packet.content, Content::Bytes(_, Some(_))));
    }

    /// Ends the connection with the most bytes under way after half of them.
    pub fn break_halfway(&mut self) {
        let mut sizes = std::collections::BTreeMap::<u64, usize>::new();
        for (_, packet) in &self.under_way {
            if let Content::Bytes(pipe, Some(bytes)) = &packet.content {
                *sizes.entry(pipe.lock().name).or_default() += bytes.len();
            }
        }
        let largest = sizes.into_iter().max_by_key(|(_, bytes)| *bytes);
        let (name, bytes) = largest.expect("bytes are under way");
        let mut left = bytes / 2;
        for (_, packet) in &mut self.under_way {
            if let Content::Bytes(pipe, bytes) = &mut packet.content
                && pipe.lock().name == name
                && let Some(sent) = bytes.take().filter(|_| left > 0)
            {
                *bytes = Some(sent[..sent.len().min(left)].to_vec());
                left = left.saturating_sub(sent.len());
            }
        }
        let pipe = self.pipes.iter().filter_map(Weak::upgrade);
        let pipe = pipe.into_iter().find(|it| it.lock().name == name);
        let (due, last) = self.under_way.last().expect("bytes are under way");
        let end = Packet {
            content: Content::Bytes(pipe.expect("it is open"), None),
            ..*last
        };
        self.under_way.push((*due, end));
    }

    fn carry(&mut self, packet: Packet, now: Ms, mut due: Ms) {
        let is_lossy = now < self.lossy_until;
        if is_lossy && one_in(5) {
            due += random_range(0..150);
        }
        match &packet.content {
            Content::Datagram(_) if now < self.cut_until || is_lossy && one_in(3) => return,
            Content::Datagram(_) | Content::Connection(_) => {}
            Content::Bytes(shared, _) => {
                let mut pipe = shared.lock();
                if pipe.busy_until == 0 {
                    self.pipes.push(Arc::downgrade(shared));
                }
                due = due.max(pipe.busy_until);
                pipe.busy_until = due;
            }
        }
        self.under_way.push((due, packet));
    }
}

pub struct Network {
    /// By receiver, then by sender.
    paths: Vec<Vec<Path>>,
    latency: Ms,
    /// Time that each packet takes besides the latency.
    pub delay: Ms,
    plugs: mpsc::Sender<Packet>,
    sent: mpsc::Receiver<Packet>,
    /// Number of datagrams and writes to connections so far.
    pub packet_count: usize,
}

impl Network {
    /// Returns a network in which a packet takes less than `latency`, as long as nothing is wrong.
    pub fn new(machines: usize, latency: Ms) -> Network {
        let (plugs, sent) = mpsc::channel();
        let paths = |_| (0..machines).map(|_| Path::default()).collect();
        Network {
            paths: (0..machines).map(paths).collect(),
            latency,
            delay: 0,
            plugs,
            sent,
            packet_count: 0,
        }
    }

    pub fn plug(&self, machine: usize) -> Plug {
        Plug {
            machine,
            packets: self.plugs.clone(),
        }
    }

    pub fn path(&mut self, from: usize, to: usize) -> &mut Path {
        &mut self.paths[to][from]
    }

    /// Puts on their way the packets that machines have sent.
    pub fn collect(&mut self, now: Ms) {
        let mut sent: Vec<Packet> = self.sent.try_iter().collect();
        // A runtime that ends drops its tasks, and their connections, in an order that other tests have a part in.
        sent.sort_by_key(|packet| match &packet.content {
            Content::Bytes(pipe, None) => Some(pipe.lock().name),
            _ => None,
        });
        self.packet_count += sent.len();
        for packet in sent {
            let due = now + self.delay + random_range(0..self.latency);
            self.path(packet.from, packet.to).carry(packet, now, due);
        }
    }

    /// Takes the packets that have reached a machine.
    pub fn arrivals(&mut self, to: usize, now: Ms) -> Vec<Packet> {
        let mut arrived = Vec::new();
        for path in &mut self.paths[to] {
            if !path.under_way.is_empty() && now >= path.cut_until {
                let due = path.under_way.extract_if(.., |(due, _)| *due <= now);
                arrived.extend(due.map(|(_, packet)| packet));
            }
        }
        arrived
    }
}
