//! Both sides of the handshake: nodes introduce themselves and check whether they are compatible.

use std::net::SocketAddr;

use bytes::Bytes;
use coterie_base::strand::Socket;
use coterie_base::test_hooks::TcpStream;
use coterie_config::listen;
use coterie_config::tls::Certificates;
use coterie_protocol::internal::handshake::{
    Challenge, Hello, Introduction, IntroductionError, Purpose, Side, Transcript, clock_offset_ms,
};
use coterie_protocol::internal::{Kind, PREAMBLE, Reason, Refusal, frame};
use coterie_protocol::{ClusterId, NodeId};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::encryption::{self, ReadHalf, WriteHalf};
use super::error::Ended;
use super::stream::{FrameReader, Silence};
use super::traffic::Traffic;
use super::{Shared, account};

/// A peer whose handshake succeeded.
#[derive(Clone, Debug)]
pub(super) struct PeerIdentity {
    pub(super) who: Introduction,
    pub(super) version: u16,
    /// How far its clock is ahead, in milliseconds.
    pub(super) clock_offset_ms: i64,
    /// Whether the peer has not joined this cluster yet. It may then only ask to join.
    pub(super) joining: bool,
}

/// A connection after its handshake.
pub(super) struct Opened {
    pub(super) peer: PeerIdentity,
    pub(super) reader: FrameReader,
    pub(super) writer: WriteHalf,
}

/// Connects to an address and performs the handshake. `expected` is the node that should answer
/// there.
pub(super) async fn dial(
    shared: &Shared,
    address: SocketAddr,
    expected: Option<NodeId>,
    purpose: Purpose,
    traffic: &Traffic,
) -> Result<Opened, Ended> {
    if !shared.options.permits(address) {
        return Err(Ended::Refusing(loopback_only()));
    }
    let limit = shared.options.handshake_timeout;
    let mut certificates = shared.options.certificates.as_deref();
    let (halves, ends) = loop {
        let stream = timeout(limit, connect(shared, address))
            .await
            .map_err(|_| Ended::Handshake)??;
        let ends = stream.local_addr().ok().zip(Some(address));
        match encrypt(shared, certificates, (stream, address), Side::Dialler).await {
            Err(ended) if may_do_without_tls(certificates, &ended) => certificates = None,
            halves => break (halves?, ends),
        }
    };
    shake(shared, halves, address, traffic, async |line| {
        let peer = line.dial(shared, expected, purpose).await?;
        check_account(shared, ends).await?;
        Ok(peer)
    })
    .await
}

async fn connect(shared: &Shared, address: SocketAddr) -> std::io::Result<TcpStream> {
    #[cfg(feature = "testing")]
    if let Some(wires) = &shared.options.wires {
        return Ok(wires.connect(address));
    }
    let stream = listen::connect(shared.options.source, address).await?;
    #[cfg(feature = "testing")]
    let stream = TcpStream::Real(stream);
    Ok(stream)
}

/// Performs the handshake with a peer that connected. `admit` is called with the verified peer,
/// before it is welcomed, and may refuse it.
pub(super) async fn accept(
    shared: &Shared,
    stream: TcpStream,
    address: SocketAddr,
    traffic: &Traffic,
    admit: impl AsyncFnOnce(&PeerIdentity) -> Result<(), Ended>,
) -> Result<Opened, Ended> {
    let ends = stream.local_addr().ok().zip(Some(address));
    let admit = async |peer: &PeerIdentity| {
        // A native client logs in like any other.
        if !peer.who.is_client() {
            check_account(shared, ends).await?;
        }
        admit(peer).await
    };
    let certificates = shared.options.certificates.as_deref();
    let halves = encrypt(shared, certificates, (stream, address), Side::Acceptor).await?;
    shake(shared, halves, address, traffic, async |line| {
        if !shared.options.permits(address) {
            return Err(Ended::Refusing(loopback_only()));
        }
        line.accept(shared, address, admit).await
    })
    .await
}

/// Checks the peer's account if nothing else shows that it may have the data. `ends` are the own address and the peer's.
async fn check_account(
    shared: &Shared,
    ends: Option<(SocketAddr, SocketAddr)>,
) -> Result<(), Ended> {
    let certificates = shared.options.certificates.as_ref();
    let has_proof =
        shared.options.secret.is_some() || certificates.is_some_and(|it| !it.is_optional());
    if has_proof || !shared.handler().has_password() {
        return Ok(());
    }
    let (own, peer) = ends.ok_or(Ended::Handshake)?;
    account::check_peer(own, peer)
        .await
        .map_err(Ended::Refusing)
}

/// Returns the refusal by which a node learns that an address is its own.
pub(super) fn own_connection(node: NodeId) -> Refusal {
    Refusal::new(
        Reason::Duplicate,
        format!("node {node} connected to itself"),
    )
}

fn loopback_only() -> Refusal {
    Refusal::new(
        Reason::Loopback,
        "without a cluster secret a node speaks to others over loopback only",
    )
}

/// Performs the handshake of TLS, if the nodes use it, within a time limit of its own.
async fn encrypt(
    shared: &Shared,
    certificates: Option<&Certificates>,
    (stream, address): (TcpStream, SocketAddr),
    side: Side,
) -> Result<(ReadHalf, WriteHalf), Ended> {
    stream.set_nodelay(true)?;
    let wrapped = encryption::wrap(certificates, split(stream), side, address.ip());
    let wrapped = timeout(shared.handshake_timeout(), wrapped).await;
    let halves = wrapped
        .map_err(|_| Ended::Handshake)?
        .map_err(encryption::explain);
    if let Err(ended @ Ended::Refusing(refusal)) = &halves
        && !may_do_without_tls(certificates, ended)
    {
        shared.refusing(address, refusal);
    }
    halves
}

fn may_do_without_tls(certificates: Option<&Certificates>, ended: &Ended) -> bool {
    certificates.is_some_and(Certificates::is_optional) && encryption::is_not_tls(ended)
}

fn split(stream: TcpStream) -> (ReadHalf, WriteHalf) {
    #[cfg(feature = "testing")]
    let stream = match stream {
        TcpStream::Real(stream) => stream,
        TcpStream::Simulated(read, write) => return (read, write),
    };
    let (read, write) = tokio::io::split(Socket::new(stream));
    (Box::new(read), Box::new(write))
}

/// Runs one side's steps within the time limit. If they end in a refusal, tells the peer.
async fn shake(
    shared: &Shared,
    (read, writer): (ReadHalf, WriteHalf),
    address: SocketAddr,
    traffic: &Traffic,
    steps: impl AsyncFnOnce(&mut Line) -> Result<PeerIdentity, Ended>,
) -> Result<Opened, Ended> {
    let mut line = Line {
        reader: FrameReader::new(read),
        writer,
        traffic,
        silence: Silence::default(),
    };
    let result = timeout(shared.handshake_timeout(), steps(&mut line)).await;
    match result {
        Ok(Ok(peer)) => {
            let limit = shared.options.body_limit_of(peer.who.is_client());
            line.reader.set_body_limit(limit);
            if !peer.who.is_client() {
                shared.datagrams.introduced(&peer);
            }
            Ok(Opened {
                peer,
                reader: line.reader,
                writer: line.writer,
            })
        }
        // A dialler learns only here that its certificate is refused.
        Ok(Err(Ended::Io(error))) => Err(encryption::explain(error)),
        Ok(Err(ended)) => {
            if let Ended::Refusing(refusal) = &ended {
                shared.refusing(address, refusal);
                let body = refusal.encode();
                let told = line.say(Kind::Refuse, &body);
                if let Ok(Ok(())) = timeout(shared.handshake_timeout(), told).await {
                    let _ = line.writer.shutdown().await;
                    line.reader.linger().await;
                }
            }
            Err(ended)
        }
        Err(_) => Err(Ended::Handshake),
    }
}

/// A connection during its handshake.
struct Line<'a> {
    reader: FrameReader,
    writer: WriteHalf,
    traffic: &'a Traffic,
    silence: Silence,
}

impl Line<'_> {
    async fn say(&mut self, kind: Kind, body: &[u8]) -> Result<(), Ended> {
        let mut bytes = Vec::new();
        if matches!(kind, Kind::Hello) {
            bytes.extend_from_slice(&PREAMBLE);
        }
        frame::encode(kind, 0, 0, body, &mut bytes);
        self.write(&bytes).await
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), Ended> {
        self.writer.write_all(bytes).await?;
        self.writer.flush().await?;
        self.traffic.add_sent(bytes.len());
        Ok(())
    }

    async fn hear(&mut self, kind: Kind) -> Result<Bytes, Ended> {
        let (frame, body) = self.reader.next(self.traffic, &self.silence).await?;
        if frame.kind == Kind::Refuse {
            return Err(Ended::Refused(Refusal::decode(&body)));
        }
        if frame.kind != kind {
            return Err(garbage(format!("{:?} instead of {kind:?}", frame.kind)));
        }
        Ok(body)
    }

    async fn dial(
        &mut self,
        shared: &Shared,
        expected: Option<NodeId>,
        purpose: Purpose,
    ) -> Result<PeerIdentity, Ended> {
        let versions = &shared.options.versions;
        let hello = Hello {
            oldest: *versions.start(),
            newest: *versions.end(),
            nonce: rand::random(),
        }
        .encode();
        self.say(Kind::Hello, &hello).await?;
        let challenge = self.hear(Kind::Challenge).await?;
        let version = Challenge::decode(&challenge)
            .ok_or_else(|| garbage("a malformed challenge"))?
            .version;
        if !versions.contains(&version) {
            return Err(Ended::Refusing(Refusal::new(
                Reason::Version,
                format!(
                    "version {version} of the internal protocol was chosen, this node speaks {versions:?}"
                ),
            )));
        }
        let transcript = Transcript {
            hello: &hello,
            challenge: &challenge,
        };
        let key = shared.secrets.load().first.clone();
        let sent_ms = shared.options.clock.unchecked_ms();
        let me = shared.introduction(purpose);
        self.say(Kind::Proof, &transcript.introduce(Side::Dialler, &me, &key))
            .await?;
        let body = self.hear(Kind::Welcome).await?;
        let who = transcript
            .verify(Side::Acceptor, &body, &key)
            .map_err(unproven)?;
        let clock_offset_ms =
            examine(shared, &who, sent_ms, Side::Acceptor).map_err(Ended::Refusing)?;
        (shared.check_version(who.node, version)).map_err(Ended::Refusing)?;
        // This may be another node than expected. Its address helps to find it if it is a peer.
        shared.met(who.node, who.address);
        if let Some(expected) = expected.filter(|expected| *expected != who.node) {
            return Err(Ended::Refusing(Refusal::new(
                Reason::Unexpected,
                format!("node {} answers where {expected} was expected", who.node),
            )));
        }
        Ok(PeerIdentity {
            who,
            version,
            clock_offset_ms,
            joining: false,
        })
    }

    async fn accept(
        &mut self,
        shared: &Shared,
        address: SocketAddr,
        admit: impl AsyncFnOnce(&PeerIdentity) -> Result<(), Ended>,
    ) -> Result<PeerIdentity, Ended> {
        // Sent first, so that the peer can read any refusal as part of this protocol.
        self.write(&PREAMBLE).await?;
        let hello = self.hear(Kind::Hello).await?;
        let versions = &shared.options.versions;
        let said = Hello::decode(&hello).ok_or_else(|| garbage("a malformed hello"))?;
        let Some(version) = said.negotiate(versions) else {
            return Err(Ended::Refusing(Refusal::new(
                Reason::Version,
                format!(
                    "no common version of the internal protocol: the connecting peer speaks {:?}, this node {versions:?}",
                    said.oldest..=said.newest
                ),
            )));
        };
        let challenge = Challenge {
            version,
            nonce: rand::random(),
        }
        .encode();
        let sent_ms = shared.options.clock.unchecked_ms();
        self.say(Kind::Challenge, &challenge).await?;
        let body = self.hear(Kind::Proof).await?;
        let transcript = Transcript {
            hello: &hello,
            challenge: &challenge,
        };
        // The dialler may know only the secret that it has proven, so the answer is signed with the same.
        let secrets = shared.secrets.load_full();
        let (mut who, key) = secrets
            .verify(|key| transcript.verify(Side::Dialler, &body, key))
            .map_err(unproven)?;
        let is_client = who.is_client();
        let welcome =
            || transcript.introduce(Side::Acceptor, &shared.introduction(Purpose::Link), key);
        if !is_client && shared.cluster().succeeds(who.cluster) {
            // It is refused below. But refusals are not signed, and a node stops serving only on proof of a recovery.
            self.say(Kind::Welcome, &welcome()).await?;
        }
        let clock_offset_ms = if is_client {
            // A client has no cluster, partitions or clock to compare. Its address is where the
            // connection comes from.
            who.address = address;
            0
        } else {
            (shared.check_version(who.node, version)).map_err(Ended::Refusing)?;
            examine(shared, &who, sent_ms, Side::Dialler).map_err(Ended::Refusing)?
        };
        let peer = PeerIdentity {
            joining: !is_client && who.cluster == ClusterId(0),
            who,
            version,
            clock_offset_ms,
        };
        admit(&peer).await?;
        shared.met(peer.who.node, peer.who.address);
        self.say(Kind::Welcome, &welcome()).await?;
        Ok(peer)
    }
}

fn garbage(detail: impl Into<String>) -> Ended {
    Ended::Refusing(Refusal::new(Reason::Garbage, detail))
}

fn unproven(error: IntroductionError) -> Ended {
    Ended::Refusing(Refusal::new(
        match error {
            IntroductionError::Secret => Reason::Secret,
            IntroductionError::Malformed => Reason::Garbage,
        },
        error.to_string(),
    ))
}

/// Checks whether the node that `side` introduced is compatible with this one. Returns how far its
/// clock is ahead, in milliseconds.
fn examine(shared: &Shared, who: &Introduction, sent_ms: u64, side: Side) -> Result<i64, Refusal> {
    let options = &shared.options;
    if who.node == options.node {
        if who.life == shared.life {
            return Err(own_connection(who.node));
        }
        let detail = format!(
            "two processes claim to be node {}, at {} and {}: was a data directory copied?",
            who.node, who.address, shared.advertised
        );
        return Err(Refusal::new(Reason::Duplicate, detail));
    }
    shared.copies.check(who)?;
    let ours = shared.cluster();
    let stranger = match side {
        Side::Dialler => who.cluster == ClusterId(0),
        Side::Acceptor => ours == ClusterId(0),
    };
    if who.cluster != ours && !stranger {
        if who.cluster.succeeds(ours) {
            shared.handler().met_successor(who.node, who.cluster);
        }
        let detail = match ours {
            ClusterId(0) => format!("node {} is still starting or joining", options.node),
            _ => format!(
                "node {} belongs to cluster {}, node {} to {ours}",
                who.node, who.cluster, options.node
            ),
        };
        return Err(Refusal::new(Reason::Cluster, detail));
    }
    if who.partitions != options.partitions.count() {
        return Err(Refusal::new(
            Reason::Partitions,
            format!(
                "node {} has {} partitions, node {} has {}",
                who.node,
                who.partitions,
                options.node,
                options.partitions.count()
            ),
        ));
    }
    let offset = clock_offset_ms(sent_ms, options.clock.unchecked_ms(), who.clock_ms);
    check_clock(shared, who.node, offset)?;
    Ok(offset)
}

/// Refuses a node whose clock differs from this node's by more than the limit.
pub(super) fn check_clock(shared: &Shared, node: NodeId, offset_ms: i64) -> Result<(), Refusal> {
    let limit = shared.options.max_drift.as_millis();
    if u128::from(offset_ms.unsigned_abs()) <= limit {
        return Ok(());
    }
    Err(Refusal::new(
        Reason::Clock,
        format!(
            "the clock of node {node} is {} ms {} that of node {}, the limit is {limit} ms",
            offset_ms.unsigned_abs(),
            if offset_ms > 0 { "ahead of" } else { "behind" },
            shared.options.node,
        ),
    ))
}
