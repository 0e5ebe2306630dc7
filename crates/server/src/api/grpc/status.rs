//! The gRPC status of an error.

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::api::{ApiError, ErrorKind};

/// Clients drop a status whose headers exceed 8 KiB, and escaping can triple a message.
const MESSAGE_BYTES_MAX: usize = 2000;
/// The trailer which says that nothing was done. A code can't: client libraries make up the same codes, as when a connection
/// breaks or a reply exceeds their limit.
const OUTCOME: &str = "coterie-outcome";

impl From<ApiError> for Status {
    fn from(ApiError { kind, mut message }: ApiError) -> Status {
        let code = match kind {
            ErrorKind::Invalid | ErrorKind::Unprocessable => Code::InvalidArgument,
            ErrorKind::Unauthenticated => Code::Unauthenticated,
            ErrorKind::Forbidden => Code::PermissionDenied,
            ErrorKind::NotFound => Code::NotFound,
            ErrorKind::Method(_) | ErrorKind::MediaType | ErrorKind::NotImplemented => {
                Code::Unimplemented
            }
            ErrorKind::Timeout => Code::DeadlineExceeded,
            ErrorKind::Conflict | ErrorKind::Precondition => Code::FailedPrecondition,
            ErrorKind::TooLarge | ErrorKind::TooMany | ErrorKind::Full => Code::ResourceExhausted,
            ErrorKind::Internal => Code::Internal,
            ErrorKind::Damaged => Code::DataLoss,
            ErrorKind::Unavailable => Code::Unavailable,
            ErrorKind::Unknown => Code::Unknown,
        };
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let mut status = Status::new(code, message);
        if !matches!(kind, ErrorKind::Internal | ErrorKind::Unknown) {
            let metadata = status.metadata_mut();
            metadata.insert(OUTCOME, MetadataValue::from_static("not-applied"));
        }
        status
    }
}
