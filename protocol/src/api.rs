//! The database API for Rust programs. An embedded node and the native client both implement [`Commands`].

use std::future::Future;

use crate::{Frame, OwnedRequest, Quorum};

/// Consistency level: the number of replicas that take part in a read or a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// One replica.
    One,
    /// More than half of the replicas.
    Majority,
    /// All replicas.
    All,
}

impl From<Level> for Quorum {
    fn from(level: Level) -> Quorum {
        match level {
            Level::One => Quorum::Count(1),
            Level::Majority => Quorum::Majority,
            Level::All => Quorum::All,
        }
    }
}

/// Error of a command that was executed but has no result of the expected type.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum CallError {
    /// Text of the error reply, in Redis' wording.
    #[error("{0}")]
    Command(String),
    /// The reply does not have the type that the method returns.
    #[error("unexpected reply: {0:?}")]
    Unexpected(Box<Frame>),
}

impl CallError {
    /// Turns an error reply into an error, and returns any other reply unchanged.
    ///
    /// # Errors
    /// The reply is an error.
    #[inline]
    pub fn check(reply: Frame) -> Result<Frame, CallError> {
        match reply {
            Frame::SimpleError { data, .. } => Err(CallError::Command(data)),
            Frame::BlobError { data, .. } => {
                let text = String::from_utf8_lossy(&data).into_owned();
                Err(CallError::Command(text))
            }
            reply => Ok(reply),
        }
    }

    fn unexpected(reply: Frame) -> CallError {
        CallError::Unexpected(Box::new(reply))
    }
}

/// Commands that are sent together.
///
/// ```
/// use coterie_protocol::api::Batch;
///
/// let batch = Batch::new().set("a", "1").increment("a", 2).get("a").command(&["TTL", "a"]);
/// assert_eq!(batch.len(), 4);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Batch(Vec<OwnedRequest>);

impl Batch {
    /// Returns an empty batch.
    pub fn new() -> Batch {
        Batch::default()
    }

    /// Adds any command that has exactly one reply: its name and arguments.
    ///
    /// # Panics
    /// If `arguments` is empty, or 4 GiB or more in total.
    pub fn command(mut self, arguments: &[impl AsRef<[u8]>]) -> Batch {
        self.0.push(request(arguments));
        self
    }

    /// Adds `GET key`.
    pub fn get(self, key: impl AsRef<[u8]>) -> Batch {
        self.command(&[b"GET", key.as_ref()])
    }

    /// Adds `SET key value`.
    pub fn set(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Batch {
        self.command(&[b"SET", key.as_ref(), value.as_ref()])
    }

    /// Adds `DEL key`.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Batch {
        self.command(&[b"DEL", key.as_ref()])
    }

    /// Adds `INCRBY key by`.
    pub fn increment(self, key: impl AsRef<[u8]>, by: i64) -> Batch {
        self.command(&[b"INCRBY", key.as_ref(), by.to_string().as_bytes()])
    }

    /// The number of commands.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the batch has no commands.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The commands in order.
    pub fn into_requests(self) -> Vec<OwnedRequest> {
        self.0
    }
}

fn request(arguments: &[impl AsRef<[u8]>]) -> OwnedRequest {
    assert!(!arguments.is_empty(), "the command is empty");
    OwnedRequest::new(arguments)
}

/// A database that executes commands.
///
/// Every method fails with a [`Commands::Error`] if the command answered with an error or something unexpected
/// ([`CallError`]), or if there is no reply.
pub trait Commands: Clone + Send + Sync {
    /// Error of a command that has no result.
    type Error: std::error::Error + From<CallError> + Send + Sync + 'static;

    /// Returns the same database with this level for reads: so many replicas must agree before a read is answered.
    fn reading(&self, level: Level) -> Self;

    /// Returns the same database with this level for writes: so many replicas must hold a write before it is
    /// acknowledged.
    fn writing(&self, level: Level) -> Self;

    /// Executes commands, those on the same key in their order, and returns one result for each, in the order of the
    /// batch. An error reply becomes [`CallError::Command`].
    ///
    /// A batch is not a transaction: each command succeeds or fails on its own, and commands of other connections may
    /// be executed in between.
    fn batch(&self, batch: Batch) -> impl Future<Output = Vec<Result<Frame, Self::Error>>> + Send;

    /// Executes a batch of one command, for the methods below. An implementation may have a cheaper way.
    #[doc(hidden)]
    fn execute_request(
        &self,
        request: OwnedRequest,
    ) -> impl Future<Output = Result<Frame, Self::Error>> + Send {
        single(self, request)
    }

    /// Executes any command that has exactly one reply: its name and arguments.
    ///
    /// # Panics
    /// If `arguments` is empty, or 4 GiB or more in total.
    fn command(
        &self,
        arguments: &[impl AsRef<[u8]>],
    ) -> impl Future<Output = Result<Frame, Self::Error>> + Send {
        self.execute_request(request(arguments))
    }

    /// Executes `SET key value`.
    fn set(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        let request = request(&[b"SET", key.as_ref(), value.as_ref()]);
        async move { self.execute_request(request).await.map(drop) }
    }

    /// Executes `GET key`, and returns the value; `None` if the key does not exist.
    fn get(
        &self,
        key: impl AsRef<[u8]>,
    ) -> impl Future<Output = Result<Option<Vec<u8>>, Self::Error>> + Send {
        let request = request(&[b"GET", key.as_ref()]);
        async move { Ok(value(self.execute_request(request).await?)?) }
    }

    /// Executes `DEL key`, and returns whether the key existed.
    fn delete(
        &self,
        key: impl AsRef<[u8]>,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send {
        let request = request(&[b"DEL", key.as_ref()]);
        async move { Ok(integer(self.execute_request(request).await?)? > 0) }
    }

    /// Executes `INCRBY key by`, and returns the new value.
    fn increment(
        &self,
        key: impl AsRef<[u8]>,
        by: i64,
    ) -> impl Future<Output = Result<i64, Self::Error>> + Send {
        let request = request(&[b"INCRBY", key.as_ref(), by.to_string().as_bytes()]);
        async move { Ok(integer(self.execute_request(request).await?)?) }
    }

    /// Executes `HSET key field value`, and returns whether the field is new.
    fn hash_set(
        &self,
        key: impl AsRef<[u8]>,
        field: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send {
        let request = request(&[b"HSET", key.as_ref(), field.as_ref(), value.as_ref()]);
        async move { Ok(integer(self.execute_request(request).await?)? > 0) }
    }

    /// Executes `HGET key field`, and returns the value; `None` if the field does not exist.
    fn hash_get(
        &self,
        key: impl AsRef<[u8]>,
        field: impl AsRef<[u8]>,
    ) -> impl Future<Output = Result<Option<Vec<u8>>, Self::Error>> + Send {
        let request = request(&[b"HGET", key.as_ref(), field.as_ref()]);
        async move { Ok(value(self.execute_request(request).await?)?) }
    }
}

async fn single<D: Commands>(database: &D, request: OwnedRequest) -> Result<Frame, D::Error> {
    let replies = database.batch(Batch(vec![request])).await;
    debug_assert_eq!(replies.len(), 1);
    replies.into_iter().next().unwrap_or(Ok(Frame::Null))
}

#[inline]
fn value(reply: Frame) -> Result<Option<Vec<u8>>, CallError> {
    match reply {
        Frame::BlobString { data, .. } => Ok(Some(data)),
        Frame::Null => Ok(None),
        other => Err(CallError::unexpected(other)),
    }
}

#[inline]
fn integer(reply: Frame) -> Result<i64, CallError> {
    match reply {
        Frame::Number { data, .. } => Ok(data),
        other => Err(CallError::unexpected(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_told_from_errors() {
        let error = |text: &str| CallError::Command(text.to_owned());
        let simple = Frame::SimpleError {
            data: "ERR a".to_owned(),
            attributes: None,
        };
        let blob = Frame::BlobError {
            data: b"ERR b".to_vec(),
            attributes: None,
        };
        assert_eq!(CallError::check(simple), Err(error("ERR a")));
        assert_eq!(CallError::check(blob), Err(error("ERR b")));
        assert_eq!(CallError::check(Frame::Null), Ok(Frame::Null));
        assert_eq!(value(Frame::Null), Ok(None));
        assert!(matches!(
            integer(Frame::Null),
            Err(CallError::Unexpected(_))
        ));
    }
}
