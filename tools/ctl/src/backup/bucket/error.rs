//! Why a bucket can't be used, in terms of what to do about it.

use std::error::Error;
use std::io;
use std::iter::successors;
use std::path::{Path, PathBuf};

use object_store::RetryError;

use crate::backup::error::BackupError;
use crate::output::escaped;

#[derive(Debug, thiserror::Error)]
pub enum BucketError {
    // The URL is not repeated, since it may have a password.
    #[error("write the URL like s3://bucket/prefix, and give credentials in the AWS_* variables")]
    Url,
    #[error("there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")]
    NoCredentials,
    #[error("{0} must be {1}")]
    Variable(String, &'static str),
    #[error("AWS_CA_BUNDLE: {}: {source}", path.display())]
    Certificates { path: PathBuf, source: io::Error },
    #[error("the S3 client can't be configured: {0}")]
    Settings(String),
    #[error("the S3 client can't start its threads: {0}")]
    Threads(io::Error),
    #[error("{}: {problem} ({details})", path.display())]
    Request {
        path: PathBuf,
        problem: Problem,
        details: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum Problem {
    #[error("access is denied; check the credentials and the bucket's policy")]
    Denied,
    #[error("the bucket does not exist")]
    NoBucket,
    #[error("the bucket is full; raise its quota, or shorten --keep")]
    Full,
    #[error("the server is overloaded or failing")]
    Failing,
    #[error("the request was refused; check AWS_REGION and AWS_ENDPOINT_URL")]
    Refused,
    #[error("the server is unreachable or too slow")]
    Unreachable,
    #[error("the server is not trusted; AWS_CA_BUNDLE can name its CA")]
    Untrusted,
    #[error(
        "the object is archived; have the provider restore the objects of this generation and of those that it needs"
    )]
    Archived,
    #[error("the bucket needs another checksum for uploads; see AWS_CHECKSUM_ALGORITHM")]
    Checksum,
    #[error(
        "the server does not support this request; see AWS_DISABLE_BULK_DELETE and AWS_CHECKSUM_ALGORITHM"
    )]
    Unsupported,
    #[error("the request failed")]
    Other,
}

impl Problem {
    /// Servers differ in the status for a full bucket, so the error's code comes first.
    fn of(status: u16, code: &str) -> Problem {
        match status {
            _ if code.contains("Quota") || code.contains("StorageFull") => Problem::Full,
            _ if code == "NoSuchBucket" => Problem::NoBucket,
            _ if code == "InvalidObjectState" => Problem::Archived,
            _ if code == "NotImplemented" || status == 501 => Problem::Unsupported,
            507 => Problem::Full,
            401 | 403 => Problem::Denied,
            // A multipart upload can fail after the status 200.
            200 | 408 | 429 | 500 | 502.. => Problem::Failing,
            _ => Problem::Refused,
        }
    }
}

impl BackupError {
    /// Returns why a request to a bucket has failed, if that is the error.
    pub fn problem(&self) -> Option<Problem> {
        match self {
            BackupError::Bucket(BucketError::Request { problem, .. }) => Some(*problem),
            BackupError::BackupGivenUp(cause) => cause.problem(),
            _ => None,
        }
    }

    /// Whether a bucket has answered that it does not do what was asked.
    pub fn is_refusal(&self) -> bool {
        self.problem().is_some_and(|it| {
            !matches!(
                it,
                Problem::Failing | Problem::Unreachable | Problem::Untrusted | Problem::Other
            )
        })
    }
}

impl BucketError {
    pub(super) fn settings(error: object_store::Error) -> BucketError {
        BucketError::Settings(root_cause(&error))
    }
}

/// Returns a function that explains a failed request for an object or a folder.
pub(super) fn failed(path: &Path) -> impl Fn(object_store::Error) -> BackupError {
    move |error| {
        let (problem, details) = explain(&error);
        let (path, details) = (path.to_owned(), escaped(details.as_bytes()));
        BackupError::Bucket(BucketError::Request {
            path,
            problem,
            details,
        })
    }
}

pub(super) fn explain(error: &object_store::Error) -> (Problem, String) {
    let request = causes(error).find_map(|it| it.downcast_ref::<RetryError>());
    let Some(request) = request else {
        // A download has broken off, or a bulk delete lists an object that it may not delete.
        let cause = root_cause(error);
        return match cause.contains("AccessDenied")
            || cause.contains("DeleteObjects request failed for key")
        {
            true => (Problem::Denied, cause),
            false => (Problem::Other, cause),
        };
    };
    let Some(status) = request.status() else {
        let cause = root_cause(error);
        let problem = match &cause {
            it if it.contains("redirect") => Problem::Refused,
            it if it.contains("certificate") => Problem::Untrusted,
            _ => Problem::Unreachable,
        };
        // The text begins with the method and URL, which may be that of a service for credentials.
        let text = request.to_string();
        let url = text.split([' ', '?']).find(|it| it.contains("://"));
        return (problem, format!("{}: {cause}", url.unwrap_or("request")));
    };
    let body = request.body().unwrap_or_default();
    let [code, message] = ["Code", "Message"].map(|name| element(body, name));
    let status_text = status.to_string();
    let details = [Some(&*status_text), code, message].into_iter().flatten();
    let names_checksum =
        |text: &str| text.contains("Content-MD5") || text.contains("x-amz-checksum");
    let problem = match Problem::of(status.as_u16(), code.unwrap_or_default()) {
        Problem::Refused if message.is_some_and(names_checksum) => Problem::Checksum,
        problem => problem,
    };
    (problem, Vec::from_iter(details).join(": "))
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |it| (*it).source())
}

fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

/// Returns the text of an element in an error of S3. The other elements may repeat the request's headers.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_not_mistaken_for_a_missing_permission() {
        assert_eq!(Problem::of(403, "QuotaExceeded"), Problem::Full);
        assert_eq!(Problem::of(403, "AccessDenied"), Problem::Denied);
        assert_eq!(Problem::of(507, ""), Problem::Full);
        assert_eq!(Problem::of(503, "SlowDown"), Problem::Failing);
        assert_eq!(Problem::of(501, "NotImplemented"), Problem::Unsupported);
    }
}
