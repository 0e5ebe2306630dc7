//! The link to one master: it asks for a full copy, applies the stream, and goes on after a broken connection.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use coterie_executor::cluster::ports::ClientPorts;
use coterie_executor::feeds::inbound::{LinkProgress, LinkState};
use tokio::time::{Instant, timeout_at};

use super::apply::{Applier, check_linearizable};
use super::connection::{Connection, Patience};
use super::copy::FullCopy;
use super::indexes;
use super::lookout::{Lookout, Sample};
use super::runner::Round;
use super::source_clock::SourceClock;
use super::staged::Step;
use super::stream::{Position, Resync, Stream};
use super::trouble::{Trouble, Wish, unless_halted};

/// Interval at which the master is asked how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Pause before a connection is opened again.
const PAUSE: Duration = Duration::from_millis(250);
/// Time that a change is assumed to travel at most, if the master can't be asked how far it is.
const TRAVEL_MS: u64 = 10_000;

/// The link to one master.
pub(super) struct Link {
    round: Arc<Round>,
    /// Its place among the links in the progress.
    index: usize,
    lookout: Lookout,
    /// The oldest answer of the master whose offset has not been applied.
    sample: Option<Sample>,
    /// Whether the master's last answer had an offset and a time.
    is_timed: bool,
    clock: Arc<SourceClock>,
}

impl Link {
    pub(super) fn new(round: Arc<Round>, index: usize, lookout: Lookout) -> Self {
        Link {
            round,
            index,
            lookout,
            sample: None,
            is_timed: false,
            clock: Arc::default(),
        }
    }

    /// Follows the master. Returns `Ok` once it has ended for the switch.
    pub(super) async fn run(mut self) -> Result<(), Trouble> {
        let (clock, node) = (self.clock.clone(), self.round.node.clone());
        let ended = tokio::select! {
            biased;
            never = clock.poll(&node) => match never {},
            ended = self.follow() => ended,
        };
        self.tell(|link| link.state = LinkState::Down);
        ended
    }

    async fn follow(&mut self) -> Result<(), Trouble> {
        let round = self.round.clone();
        let (connection, mut position) = self.copy().await?;
        let mut connection = Some(connection);
        loop {
            let opened = match connection.take() {
                Some(connection) => Ok(connection),
                None => unless_halted(&round.wishes, self.resume(&mut position)).await,
            };
            let ended = match opened {
                Ok(connection) => self.stream(connection, &mut position).await,
                Err(trouble) => Err(trouble),
            };
            let Err(broken @ Trouble::Broken(_)) = ended else {
                return ended;
            };
            self.tell(|link| link.state = LinkState::Down);
            round.note(&broken);
            if *round.wishes.borrow() == Wish::End {
                return Ok(());
            }
            round.rest(PAUSE).await?;
        }
    }

    /// Opens a connection, and asks for the stream from a position, or else for a copy.
    async fn ask(&mut self, from: Option<&Position>) -> Result<(Connection, Resync), Trouble> {
        self.lookout.locate().await?;
        let (node, address) = (&self.round.node, self.lookout.address().clone());
        let mut connection = Connection::open(node.config.load_full(), &address).await?;
        let config = node.config.load_full();
        let port = ClientPorts::of(&config).for_data(config.tls_replication);
        let port = port.unwrap_or(0).to_string();
        // Servers refuse the options that they don't know. Valkey chooses the format of the copy by the version.
        for option in [
            ["listening-port", &port],
            ["capa", "eof"],
            ["capa", "psync2"],
            ["capa", "coterie"],
            ["version", "9.0.0"],
        ] {
            let _ = connection.ask(&["REPLCONF", option[0], option[1]]).await?;
        }
        connection.patience = Patience::Configured(node.clone());
        self.tell(|link| link.address = address);
        if from.is_none() {
            self.tell(|link| link.state = LinkState::Copying);
        }
        let (id, offset) = from.map_or(("?", "-1".into()), |it| {
            (&it.id, (it.offset + 1).to_string())
        });
        let answer = connection.ask(&["PSYNC", id, &offset]).await?;
        let line = answer.map_err(|line| connection.refused("PSYNC", &line))?;
        let resync =
            Resync::read(&line).ok_or_else(|| connection.broken("does not support PSYNC"))?;
        if let Resync::Full(Position { id, .. }) | Resync::Continue(Some(id)) = &resync {
            self.lookout.check_circle(id)?;
        }
        Ok((connection, resync))
    }

    async fn resume(&mut self, position: &mut Position) -> Result<Connection, Trouble> {
        let (connection, resync) = self.ask(Some(position)).await?;
        let address = self.lookout.address();
        let Resync::Continue(id) = resync else {
            let reason = "it has restarted, or 'repl-backlog-size' is too small there";
            let offset = position.offset;
            return Err(Trouble::Anew(format!(
                "partial resynchronization with {address} from offset {offset} failed: {reason}"
            )));
        };
        tracing::info!(
            "partial resynchronization with {address} accepted at offset {}",
            position.offset
        );
        if let Some(id) = id.filter(|id| *id != position.id) {
            (position.id, self.sample) = (id, None);
        }
        self.clock.follow(address, &position.id, position.offset);
        self.lookout.may_have_restarted = true;
        Ok(connection)
    }

    /// Stores a full copy. Returns the connection, and the position at which its stream begins.
    async fn copy(&mut self) -> Result<(Connection, Position), Trouble> {
        let round = self.round.clone();
        let asked = async {
            self.lookout.sample().await?;
            self.lookout.read_dialect().await?;
            Ok((self.lookout.has_increments().await, self.ask(None).await?))
        };
        let (has_increments, (mut connection, resync)) =
            unless_halted(&round.wishes, asked).await?;
        let Resync::Full(position) = resync else {
            return Err(connection.broken("did not start a full sync"));
        };
        self.clock
            .follow(self.lookout.address(), &position.id, position.offset);
        if has_increments {
            self.clock.start();
        }
        tracing::info!("starting a full sync from {}", self.lookout.address());
        let copy = self.read_snapshot(&mut connection).await?;
        tokio::select! {
            biased;
            ended = self.end_copy(&copy) => ended?,
            never = connection.keep_alive() => match never {},
        }
        let database = copy.database;
        Ok((
            connection,
            Position {
                database,
                ..position
            },
        ))
    }

    async fn read_snapshot(&self, connection: &mut Connection) -> Result<FullCopy, Trouble> {
        let round = &self.round;
        let mut copy = FullCopy::new(round.node.engine.tiering().is_on(), round.checks());
        loop {
            let changes = copy.take_offloaded(&mut connection.input).await?;
            let may_have_more = !changes.is_empty();
            if may_have_more || copy.is_whole {
                let step = Step {
                    changes,
                    definition: None,
                };
                round
                    .store(step, std::mem::take(&mut copy.least_bytes))
                    .await?;
            }
            let now_ms = round.node.now_ms();
            self.tell(|link| {
                (link.copy_bytes, link.copied_bytes) = (copy.size(), copy.offset());
                (link.copied_keys, link.heard_ms) = (copy.keys, now_ms);
            });
            if copy.is_whole {
                return Ok(copy);
            } else if may_have_more {
                continue;
            }
            let filled = unless_halted(&round.wishes, connection.fill()).await;
            filled.map_err(|trouble| match trouble {
                Trouble::Broken(how) => Trouble::Anew(format!(
                    "{how} at byte {} of the RDB snapshot",
                    copy.offset()
                )),
                other => other,
            })?;
        }
    }

    /// Adds the definitions of indexes to a snapshot, and waits until the data is ready for the stream.
    async fn end_copy(&self, copy: &FullCopy) -> Result<(), Trouble> {
        let round = &self.round;
        if copy.may_have_indexes {
            let fetched = indexes::fetch(&round.node, self.lookout.address(), &copy.hints);
            let fetched = unless_halted(&round.wishes, fetched).await;
            let (_, steps) = fetched.map_err(|trouble| match trouble {
                Trouble::Broken(how) => {
                    Trouble::Anew(format!("{how} while its indexes were copied"))
                }
                other => other,
            })?;
            for step in steps {
                round.store(step, 0).await?;
            }
        }
        round.end_copy().await
    }

    /// Applies the stream of one connection, and moves the position with it.
    async fn stream(
        &mut self,
        mut connection: Connection,
        position: &mut Position,
    ) -> Result<(), Trouble> {
        let round = self.round.clone();
        let applier = Applier::new(&round.node, &round.wishes);
        let mut stream = Stream::new(position.clone());
        let (mut next_look, mut heard) = (Instant::now(), Instant::now());
        let mut wishes = round.wishes.subscribe();
        self.tell(|link| (link.state, link.applied_offset) = (LinkState::Up, position.offset));
        loop {
            let mut changes = stream.take(&mut connection.input, &self.clock)?;
            self.note_estimated(stream.take_estimated());
            let read_offset = stream.read_offset() + connection.input.len() as u64;
            self.tell(|link| link.read_offset = read_offset);
            // Questions come first, because after a broken connection the changes arrive again.
            let updated = indexes::take_updates(&applier, self.lookout.address(), &mut changes);
            unless_halted(&round.wishes, updated).await?;
            unless_halted(&round.wishes, self.lookout.learn_dialect(&changes)).await?;
            applier.apply(changes, &self.lookout).await?;
            position.clone_from(stream.position());
            // This answers `REPLCONF GETACK` as well.
            connection
                .send(&["REPLCONF", "ACK", &position.offset.to_string()])
                .await?;
            if Instant::now() >= next_look {
                unless_halted(&round.wishes, self.look(&position.id)).await?;
                next_look = Instant::now() + LOOK_EVERY;
            }
            self.note_applied(position.offset);
            let has_more = tokio::select! {
                biased;
                _ = wishes.wait_for(|wish| *wish == Wish::End) => return Ok(()),
                has_more = self.wait(&mut connection, next_look) => has_more?,
            };
            if has_more {
                heard = Instant::now();
            } else if heard.elapsed() > connection.patience.limit() {
                return Err(connection.silent());
            }
        }
    }

    /// Waits for more of the stream, up to a deadline. Returns whether some came.
    async fn wait(&self, connection: &mut Connection, deadline: Instant) -> Result<bool, Trouble> {
        let filled = tokio::select! {
            biased;
            filled = connection.fill() => Some(filled),
            () = ready(()) => None,
        };
        if filled.is_none() && !self.is_timed {
            self.tell(|link| {
                let sent_ms = link.heard_ms.saturating_sub(TRAVEL_MS);
                link.applied_until_ms = link.applied_until_ms.max(sent_ms);
            });
        }
        let more = async {
            match filled {
                Some(filled) => filled.map(|()| true),
                None => (timeout_at(deadline, connection.fill()).await)
                    .map_or(Ok(false), |it| it.map(|()| true)),
            }
        };
        let has_more = unless_halted(&self.round.wishes, more).await?;
        if has_more {
            let now_ms = self.round.node.now_ms();
            self.tell(|link| link.heard_ms = now_ms);
        }
        Ok(has_more)
    }

    /// Asks the master how far it is, and whether it still has its slots.
    async fn look(&mut self, id: &str) -> Result<(), Trouble> {
        check_linearizable(&self.round.node)?;
        if self.lookout.locate().await? {
            let address = self.lookout.address();
            return Err(Trouble::Broken(format!(
                "{address} has taken over from its master"
            )));
        }
        let sample = match self.lookout.sample().await {
            // The stream's own connection tells whether the master is lost.
            Err(Trouble::Broken(_)) => None,
            sample => sample?.filter(|it| it.id == id || it.id.is_empty()),
        };
        self.is_timed = sample.as_ref().is_some_and(|it| it.time_ms.is_some());
        if let Some(sample) = sample {
            self.tell(|link| {
                (link.source_offset, link.lineage) = (sample.offset, sample.lineage.clone())
            });
            self.clock.note(&sample);
            self.sample.get_or_insert(sample);
        }
        Ok(())
    }

    fn note_estimated(&self, count: u64) {
        if count == 0 {
            return;
        }
        let mut is_first = false;
        self.tell(|link| {
            is_first = link.estimated_timestamps == 0;
            link.estimated_timestamps += count;
        });
        self.clock.start();
        if is_first {
            tracing::warn!(
                "{} replicates TS.INCRBY or TS.DECRBY without a timestamp, so those samples can have earlier timestamps \
                 here, and merge. For an exact copy, have its clients pass TIMESTAMP",
                self.lookout.address()
            );
        }
    }

    fn note_applied(&mut self, offset: u64) {
        self.clock.forget_before(offset);
        let reached = self.sample.take_if(|sample| sample.offset <= offset);
        let time_ms = reached.as_ref().and_then(|it| it.time_ms);
        self.tell(|link| {
            link.applied_offset = offset;
            link.applied_until_ms = time_ms.unwrap_or(link.applied_until_ms);
        });
        if let Some(sample) = reached {
            self.round.switch.note_reached(self.index, sample);
        }
    }

    fn tell(&self, change: impl FnOnce(&mut LinkProgress)) {
        let mut progress = self.round.node.inbound.progress.lock();
        if let Some(link) = progress.links.get_mut(self.index) {
            change(link);
        }
    }
}
