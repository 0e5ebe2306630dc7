//! The load generator: one thread, many connections, closed loop or fixed rate.

use std::{
    collections::VecDeque,
    io::{self, Read, Write},
    net::{Ipv4Addr, TcpStream},
    os::fd::OwnedFd,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use rustix::{
    buffer::spare_capacity,
    event::{Timespec, epoll},
    time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create,
        timerfd_settime,
    },
};

use crate::{
    error::{Context, Error, Result},
    interrupt,
    resp::{Reply, scan, write_command},
    tls::Tls,
    wire::Wire,
    workload::{Expected, Workload},
};

/// Timing of the requests.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Pacing {
    /// Closed loop: each connection sends this many requests in one write, waits for all their
    /// replies, and sends the next batch.
    Closed { pipeline: usize },
    /// Open loop: requests are due at this rate per second over all connections. Latency counts
    /// from when a request was due, not from when it could be sent, so a stalled server is charged
    /// for the requests it held up (no coordinated omission). The requests of each `tick` are all due at its beginning.
    Fixed { rate: f64, tick: Duration },
}

/// End of a run. Every run also ends once the workload is exhausted and all replies have arrived.
#[derive(Clone, Copy)]
pub enum Until<'a> {
    Exhausted,
    Elapsed(Duration),
    Set(&'a AtomicBool),
}

/// Measurements of a run.
pub struct Tally {
    pub operations: u64,
    pub elapsed: Duration,
    /// Latencies in nanoseconds.
    pub latency: Histogram<u64>,
}

impl Tally {
    fn new() -> Self {
        const ONE_MINUTE: u64 = 60_000_000_000;
        let latency = Histogram::new_with_bounds(1, ONE_MINUTE, 3);
        Self {
            operations: 0,
            elapsed: Duration::ZERO,
            latency: latency.expect("constant bounds are valid"),
        }
    }

    pub fn per_second(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64()
    }

    /// Returns a quantile of the latencies, in milliseconds. `quantile` is a fraction, such as
    /// 0.99.
    pub fn milliseconds_at(&self, quantile: f64) -> f64 {
        self.latency.value_at_quantile(quantile) as f64 / 1e6
    }

    /// Adds another run's measurements.
    pub fn merge(&mut self, other: &Tally) {
        self.operations += other.operations;
        self.elapsed += other.elapsed;
        let merged = self.latency.add(&other.latency);
        debug_assert!(merged.is_ok(), "same bounds");
    }
}

/// Largest number of requests in flight on one connection at a fixed rate; further ones are
/// delayed.
const MAX_IN_FLIGHT: usize = 4096;
const READ_BYTES: usize = 256 * 1024;
const TIMER: u64 = u64::MAX;

struct Pending {
    expected: Expected,
    /// Time from which latency counts, in nanoseconds of the generator's clock.
    since: u64,
}

/// A socket, with or without TLS.
trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

struct Connection {
    stream: Box<dyn Stream>,
    wire: Wire,
    out: Vec<u8>,
    sent: usize,
    in_flight: VecDeque<Pending>,
    /// Bytes of a reply that has not arrived completely.
    partial: Vec<u8>,
}

impl Connection {
    /// Appends the workload's next request to `out`. Returns whether there is one.
    fn enqueue(&mut self, workload: &mut dyn Workload, since: u64) -> bool {
        let start = self.out.len();
        let Some(expected) = workload.next(&mut self.out) else {
            return false;
        };
        self.wire.frame(&mut self.out, start);
        self.in_flight.push_back(Pending { expected, since });
        true
    }

    /// Writes as much of `out` as the socket takes; the rest waits until it is writable.
    fn flush(&mut self) -> Result<()> {
        while self.sent < self.out.len() {
            match self.stream.write(&self.out[self.sent..]) {
                Ok(n) => self.sent += n,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e).context("sending requests"),
            }
        }
        self.out.clear();
        self.sent = 0;
        // TLS keeps the records that the socket has not taken.
        match self.stream.flush() {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(()),
            flushed => flushed.context("sending requests"),
        }
    }

    /// Consumes every complete reply in `bytes`, and returns their total length.
    fn take_replies(&mut self, bytes: &[u8], now: u64, tally: &mut Tally) -> Result<usize> {
        let mut taken = 0;
        while let Some((reply, len)) = self.wire.scan(&bytes[taken..], &mut self.out)? {
            let Some(pending) = self.in_flight.pop_front() else {
                return Err(Error::WrongReply(format!("unasked {}", reply.describe())));
            };
            check(pending.expected, &reply)?;
            taken += len;
            let (operations, latency) = (
                pending.expected.operations(),
                now.saturating_sub(pending.since),
            );
            if operations > 0 {
                tally.operations += operations;
                tally
                    .latency
                    .saturating_record_n(latency.max(1), operations);
            }
        }
        Ok(taken)
    }
}

pub fn check(expected: Expected, reply: &Reply<'_>) -> Result<()> {
    if expected.accepts(reply) {
        return Ok(());
    }
    Err(match reply {
        Reply::Error(text) => Error::Refused(String::from_utf8_lossy(text).into_owned()),
        other => Error::WrongReply(format!("{}, not {expected:?}", other.describe())),
    })
}

/// Sends one request on a blocking connection, and checks that it is answered with OK.
fn greet(stream: &mut dyn Stream, args: &[&[u8]]) -> Result<()> {
    let mut request = Vec::new();
    write_command(&mut request, args);
    stream.write_all(&request).context("greeting a server")?;
    let mut answer = Vec::new();
    loop {
        let mut chunk = [0; 256];
        match stream.read(&mut chunk).context("greeting a server")? {
            0 => return Err(Error::Closed),
            n => answer.extend_from_slice(&chunk[..n]),
        }
        if let Some((reply, _)) = scan(&answer)? {
            return check(Expected::Ok, &reply);
        }
    }
}

pub struct Generator {
    epoll: OwnedFd,
    timer: OwnedFd,
    clock: Instant,
    connections: Vec<Connection>,
    events: Vec<epoll::Event>,
    read_buffer: Vec<u8>,
    /// At a fixed rate: when the next request is due. `turn` is the index of its connection.
    next_due: Option<f64>,
    turn: usize,
    exhausted: bool,
    is_encrypted: bool,
}

impl Generator {
    /// Connects to one server.
    pub fn connect(port: u16, connections: usize) -> Result<Self> {
        Self::connect_to(&[port], connections, None)
    }

    /// Connects to several servers in turn. If there is a greeting, each connection first sends
    /// this command, which must be answered with OK.
    pub fn connect_to(
        ports: &[u16],
        connections: usize,
        greeting: Option<&[&[u8]]>,
    ) -> Result<Self> {
        Self::open(ports, connections, greeting, None)
    }

    /// Connects to one server's port for TLS.
    pub fn connect_encrypted(port: u16, connections: usize, tls: &Tls) -> Result<Self> {
        Self::open(&[port], connections, None, Some(tls))
    }

    /// Sets the protocol of all connections, before their first request.
    pub fn speaking(mut self, wire: Wire) -> Self {
        self.connections.iter_mut().for_each(|it| it.wire = wire);
        self
    }

    fn open(
        ports: &[u16],
        connections: usize,
        greeting: Option<&[&[u8]]>,
        tls: Option<&Tls>,
    ) -> Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).context("epoll_create")?;
        let timer = timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
        )
        .context("timerfd_create")?;
        let edge = epoll::EventFlags::ET | epoll::EventFlags::IN;
        epoll::add(&epoll, &timer, epoll::EventData::new_u64(TIMER), edge).context("epoll_ctl")?;
        let mut open = Vec::with_capacity(connections);
        for (id, &port) in ports.iter().cycle().take(connections).enumerate() {
            let socket =
                TcpStream::connect((Ipv4Addr::LOCALHOST, port)).context("connecting to server")?;
            socket.set_nodelay(true).context("TCP_NODELAY")?;
            let data = epoll::EventData::new_u64(id as u64);
            epoll::add(&epoll, &socket, data, edge | epoll::EventFlags::OUT)
                .context("epoll_ctl")?;
            // The stream takes the socket; the duplicate shares its mode.
            let duplicate = socket.try_clone().context("dup")?;
            let mut stream: Box<dyn Stream> = match tls {
                Some(tls) => Box::new(tls.encrypt(socket)?),
                None => Box::new(socket),
            };
            if let Some(args) = greeting {
                greet(&mut *stream, args)?;
            }
            duplicate.set_nonblocking(true).context("O_NONBLOCK")?;
            open.push(Connection {
                stream,
                wire: Wire::Resp,
                out: Vec::new(),
                sent: 0,
                in_flight: VecDeque::new(),
                partial: Vec::new(),
            });
        }
        Ok(Self {
            epoll,
            timer,
            clock: Instant::now(),
            connections: open,
            events: Vec::with_capacity(connections + 1),
            read_buffer: vec![0; READ_BYTES],
            next_due: None,
            turn: 0,
            exhausted: false,
            is_encrypted: tls.is_some(),
        })
    }

    /// Sends `workload` until the run ends. Requests that are unanswered then count in the next
    /// run, so that runs follow each other without a gap; [`Generator::drain`] ends the sequence.
    pub fn run(
        &mut self,
        workload: &mut dyn Workload,
        pacing: Pacing,
        until: Until<'_>,
    ) -> Result<Tally> {
        let mut tally = Tally::new();
        self.exhausted = false;
        let start = self.now();
        if let Pacing::Closed { pipeline } = pacing {
            for id in 0..self.connections.len() {
                self.send_batch(id, workload, pipeline)?;
            }
        }
        loop {
            let now = self.now();
            let ended = match until {
                Until::Exhausted => false,
                // A run without any reply has no figures.
                Until::Elapsed(time) => {
                    now - start >= time.as_nanos() as u64 && tally.operations > 0
                }
                Until::Set(flag) => flag.load(Ordering::Acquire),
            };
            if ended || (self.exhausted && self.idle()) {
                tally.elapsed = Duration::from_nanos(now - start);
                return Ok(tally);
            }
            interrupt::check()?;
            if let Pacing::Fixed { rate, tick } = pacing {
                self.send_due(workload, rate, tick)?;
            }
            self.wait()?;
            let events = std::mem::take(&mut self.events);
            for event in &events {
                let data = event.data;
                let id = data.u64();
                if id == TIMER {
                    continue;
                }
                let id = id as usize;
                self.connections[id].flush()?;
                self.receive(id, &mut tally)?;
                if let Pacing::Closed { pipeline } = pacing {
                    self.send_batch(id, workload, pipeline)?;
                }
            }
            self.events = events;
        }
    }

    /// Waits for all unanswered requests, and returns their measurements.
    pub fn drain(&mut self) -> Result<Tally> {
        struct Nothing;
        impl Workload for Nothing {
            fn next(&mut self, _: &mut Vec<u8>) -> Option<Expected> {
                None
            }
        }
        self.next_due = None;
        self.run(
            &mut Nothing,
            Pacing::Closed { pipeline: 1 },
            Until::Exhausted,
        )
    }

    fn now(&self) -> u64 {
        self.clock.elapsed().as_nanos() as u64
    }

    fn idle(&self) -> bool {
        self.connections.iter().all(|c| c.in_flight.is_empty())
    }

    fn wait(&mut self) -> Result<()> {
        // An upper bound, so that deadlines, flags and interrupts are checked regularly.
        let at_most = Timespec {
            tv_sec: 0,
            tv_nsec: 2_000_000,
        };
        self.events.clear();
        match epoll::wait(
            &self.epoll,
            spare_capacity(&mut self.events),
            Some(&at_most),
        ) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(e) => Err(e).context("epoll_wait"),
        }
    }

    /// Sends the next batch on a connection, unless that still waits for replies.
    fn send_batch(
        &mut self,
        id: usize,
        workload: &mut dyn Workload,
        pipeline: usize,
    ) -> Result<()> {
        if self.exhausted || !self.connections[id].in_flight.is_empty() {
            return Ok(());
        }
        let since = self.now();
        let connection = &mut self.connections[id];
        workload.turn_to(id);
        for _ in 0..pipeline {
            if !connection.enqueue(workload, since) {
                self.exhausted = true;
                break;
            }
        }
        connection.flush()
    }

    /// Sends every request that is due, round robin, and sets the timer for the next one.
    fn send_due(&mut self, workload: &mut dyn Workload, rate: f64, tick: Duration) -> Result<()> {
        let now = self.now();
        let interval = 1e9 / rate;
        let tick = (tick.as_nanos() as u64).max(1);
        let at_tick = |due: f64| due as u64 / tick * tick;
        let mut due = self.next_due.unwrap_or(now.next_multiple_of(tick) as f64);
        while at_tick(due) <= now && !self.exhausted {
            // As in a client's pool, a request takes a connection that is free, if there is one.
            let mut turns = (self.turn..self.connections.len()).chain(0..self.turn);
            self.turn = turns
                .find(|id| self.connections[*id].in_flight.is_empty())
                .unwrap_or(self.turn);
            let connection = &mut self.connections[self.turn];
            if connection.in_flight.len() >= MAX_IN_FLIGHT {
                break;
            }
            if !connection.enqueue(workload, at_tick(due)) {
                self.exhausted = true;
                break;
            }
            connection.flush()?;
            self.turn = (self.turn + 1) % self.connections.len();
            due += interval;
        }
        self.next_due = Some(due);
        // epoll_wait's own timeout is too coarse: at 50,000 requests a second one is due every 20 us.
        let ahead = at_tick(due).saturating_sub(self.now()).max(1) as i64;
        let timer = Itimerspec {
            it_interval: Timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
            it_value: Timespec {
                tv_sec: ahead / 1_000_000_000,
                tv_nsec: ahead % 1_000_000_000,
            },
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &timer)
            .context("timerfd_settime")?;
        Ok(())
    }

    fn receive(&mut self, id: usize, tally: &mut Tally) -> Result<()> {
        loop {
            let read = self.connections[id].stream.read(&mut self.read_buffer);
            let n = match read {
                Ok(0) => return Err(Error::Closed),
                Ok(n) => n,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => return Err(e).context("receiving replies"),
            };
            let now = self.now();
            let connection = &mut self.connections[id];
            let bytes = &self.read_buffer[..n];
            if connection.partial.is_empty() {
                let taken = connection.take_replies(bytes, now, tally)?;
                connection.partial.extend_from_slice(&bytes[taken..]);
            } else {
                let mut whole = std::mem::take(&mut connection.partial);
                whole.extend_from_slice(bytes);
                let taken = connection.take_replies(&whole, now, tally)?;
                whole.drain(..taken);
                connection.partial = whole;
            }
            // A short read has emptied the socket: the next byte raises a new edge (epoll(7)).
            // TLS returns less than the socket has.
            if n < READ_BYTES && !self.is_encrypted {
                return Ok(());
            }
        }
    }
}
