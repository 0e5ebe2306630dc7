//! Finds the ACL user of a request from its `Authorization` header, and checks the host that it names.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_config::acl::{Account, DEFAULT_USER, User};
use coterie_executor::admission::permissions;
use coterie_protocol::OwnedRequest;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::http::request::Parts;

use super::query::Query;
use super::{ApiError, Connection, ErrorKind};

/// The parameter that stands for a Bearer header, which an `EventSource` can't send.
pub(super) const TOKEN: &str = "_token";

const MISSING: &str = "NOAUTH Authentication required. Send an ACL user's name and password with Basic \
    authentication, or a Bearer token: the default user's password, or 'user:password'.";

/// Credentials that need not be hashed again while their user stays the same.
pub struct Login {
    header: Box<[u8]>,
    account: Arc<Account>,
    user: Arc<User>,
}

impl Login {
    fn is_valid_for(&self, header: &[u8]) -> bool {
        // In constant time, since a proxy sends the requests of many people over one connection.
        let pairs = self.header.iter().zip(header);
        let difference = pairs.fold(0, |sum, (a, b)| sum | (a ^ b));
        self.header.len() == header.len()
            && difference == 0
            && Arc::ptr_eq(&self.user, &self.account.user())
    }
}

/// Turns the parameter [`TOKEN`] into a header. Returns whether the request has it.
pub(super) fn adopt_token(head: &mut Parts) -> Result<bool, ApiError> {
    let Some(token) = Query::of(&head.uri).get(TOKEN) else {
        return Ok(false);
    };
    let header = HeaderValue::from_bytes(&[b"Bearer ".as_slice(), &token].concat());
    let header =
        header.map_err(|_| ApiError::invalid("The parameter '_token' has control characters."))?;
    head.headers.insert(AUTHORIZATION, header);
    Ok(true)
}

/// Returns the account that an `Authorization` header logs in as. A failure enters `ACL LOG`.
pub(super) fn account(
    connection: &Connection,
    header: Option<&[u8]>,
) -> Result<Arc<Account>, ApiError> {
    let Some(header) = header else {
        let default = connection.node.acl.default_account();
        return default
            .is_open()
            .then(|| default.clone())
            .ok_or_else(missing);
    };
    if let Some(login) = &*connection.login.lock()
        && login.is_valid_for(header)
    {
        return Ok(login.account.clone());
    }
    verify(connection, header)
}

fn verify(connection: &Connection, header: &[u8]) -> Result<Arc<Account>, ApiError> {
    let node = &connection.node;
    let (name, password) = match bearer(header) {
        Some(token) => split_token(token, &node.acl.default_account().user()),
        None => basic(header).ok_or_else(missing)?,
    };
    // Read first, so that rules which change meanwhile are verified by the next request.
    let user = node.acl.get(&name).map(|account| account.user());
    let (mut session, auth) = (connection.take_session(), OwnedRequest::new(&["AUTH"]));
    let logged_in = permissions::log_in(node, &mut session, auth.request(), &name, &password);
    let account = session.origin.user.clone();
    connection.return_session(session);
    logged_in?;
    let account = account.ok_or_else(missing)?;
    *connection.login.lock() = user.map(|user| Login {
        header: header.into(),
        account: account.clone(),
        user,
    });
    Ok(account)
}

fn missing() -> ApiError {
    ApiError::new(ErrorKind::Unauthenticated, MISSING)
}

/// Returns the name and password of HTTP Basic (RFC 7617). An empty name stands for the default user.
pub fn basic(header: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    split_pair(
        &BASE64_STANDARD
            .decode(after_scheme(header, b"basic")?)
            .ok()?,
    )
}

/// Returns the token of a Bearer header, which may be empty.
pub fn bearer(header: &[u8]) -> Option<&[u8]> {
    after_scheme(header, b"bearer")
}

fn after_scheme<'h>(header: &'h [u8], scheme: &[u8]) -> Option<&'h [u8]> {
    let word = header.split(|&byte| byte == b' ').next()?;
    word.eq_ignore_ascii_case(scheme)
        .then(|| header[word.len()..].trim_ascii())
}

/// A token is `user:password`, unless it has no colon or is the default user's password as a whole.
fn split_token(token: &[u8], default: &User) -> (Vec<u8>, Vec<u8>) {
    let pair = split_pair(token).filter(|_| default.no_password || !default.accepts(token));
    pair.unwrap_or_else(|| (DEFAULT_USER.to_vec(), token.to_vec()))
}

fn split_pair(pair: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let colon = pair.iter().position(|&byte| byte == b':')?;
    let name = if colon == 0 {
        DEFAULT_USER
    } else {
        &pair[..colon]
    };
    Some((name.to_vec(), pair[colon + 1..].to_vec()))
}

/// Returns whether a `Host` header names this node in a way that no stranger's DNS decides about.
pub fn is_own_host(host: &[u8], announced: &str) -> bool {
    let Ok(host) = str::from_utf8(host) else {
        return false;
    };
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<Ipv4Addr>().is_ok()
        || name.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok()
        || !announced.is_empty() && name.eq_ignore_ascii_case(announced)
}
