//! Sends an RDB file to a single server in pieces, which is several times faster than a `RESTORE` for each key.

use coterie_protocol::PartitionId;
use coterie_rdb::file::{Key, Piece};

use crate::backup::BackupError;
use crate::backup::leaders::Leaders;
use crate::backup::nodes::call;
use crate::client::{Client, ClientError, Target};
use crate::cluster::topology::{list, text};

/// A connection to a server that takes pieces.
pub struct Server(Leaders);

impl Server {
    pub fn connect(target: &Target) -> Result<Server, BackupError> {
        Ok(Server(Leaders::find(target)?))
    }

    /// Returns `None` if the target is a cluster, or the user has restrictions.
    pub fn find(target: &Target) -> Result<Option<Server>, BackupError> {
        let mut server = Server::connect(target)?;
        match server.send([]) {
            Err(BackupError::Client(ClientError::Refused(_))) => Ok(None),
            sent => sent.map(|()| Some(server)),
        }
    }

    /// Stores some keys.
    pub fn send<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k Key<'k>>,
    ) -> Result<(), BackupError> {
        let mut piece = Piece::default();
        for key in keys {
            if key.elements_before() > 0 || !piece.has_room_for(key) {
                self.load(std::mem::take(&mut piece))?;
            }
            match key.elements_before() {
                0 => piece.add(key),
                _ => self.append(key)?,
            }
        }
        self.load(piece)
    }

    fn append(&mut self, key: &Key<'_>) -> Result<(), BackupError> {
        let (length, payload) = (key.elements_before().to_string(), key.payload());
        self.0.at(PartitionId(0), |client| {
            client.call(&["SELECT", &key.database.to_string()])?;
            call(
                client,
                &[
                    b"COTERIE.BACKUP",
                    b"APPEND",
                    &key.name,
                    length.as_bytes(),
                    &payload,
                ],
            )
            .map(drop)
        })
    }

    fn load(&mut self, piece: Piece) -> Result<(), BackupError> {
        let file = piece.finish();
        let load = |client: &mut Client| call(client, &[b"COTERIE.BACKUP", b"LOAD", &file]);
        self.0.at(PartitionId(0), load).map(drop)
    }

    /// Returns the number of keys, and the server's time afterwards in Unix milliseconds.
    pub fn count(&mut self) -> Result<(u64, u64), BackupError> {
        self.0.at(PartitionId(0), |client| {
            let keyspace = text(&client.call(&["INFO", "keyspace"])?);
            let time = client.call(&["TIME"])?;
            let seconds = list(&time).and_then(|it| text(it.first()?)?.parse::<u64>().ok());
            let keys = keyspace.and_then(|it| keys_in(&it));
            let counted = keys.zip(seconds.map(|it| it * 1000));
            counted.ok_or_else(|| client.unexpected())
        })
    }
}

/// Adds up the keys of all databases in `INFO keyspace`.
fn keys_in(keyspace: &str) -> Option<u64> {
    let counts = keyspace
        .lines()
        .filter_map(|line| line.split_once(":keys="));
    counts
        .map(|(_, rest)| rest.split(',').next()?.parse::<u64>().ok())
        .sum()
}
