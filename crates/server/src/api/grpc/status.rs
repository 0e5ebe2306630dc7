//! The gRPC status of an error.

use tonic::{Code, Status};

use crate::api::{ApiError, ErrorKind};

/// Clients drop a status whose headers exceed 8 KiB, and escaping can triple a message.
const MESSAGE_BYTES_MAX: usize = 2000;

impl From<ApiError> for Status {
    fn from(ApiError { kind, mut message }: ApiError) -> Status {
        let code = match kind {
            ErrorKind::Invalid | ErrorKind::Unprocessable => Code::InvalidArgument,
            ErrorKind::Unauthenticated => Code::Unauthenticated,
            ErrorKind::Forbidden => Code::PermissionDenied,
            ErrorKind::NotFound => Code::NotFound,
            ErrorKind::Method(_) | ErrorKind::MediaType => Code::Unimplemented,
            ErrorKind::Timeout => Code::DeadlineExceeded,
            ErrorKind::Conflict | ErrorKind::Precondition => Code::FailedPrecondition,
            ErrorKind::TooLarge | ErrorKind::Full => Code::ResourceExhausted,
            ErrorKind::Internal => Code::Internal,
            ErrorKind::Damaged => Code::DataLoss,
            ErrorKind::Unavailable => Code::Unavailable,
            ErrorKind::Unknown => Code::Unknown,
        };
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Status::new(code, message)
    }
}
