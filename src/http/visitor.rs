//! The sender of a request: logged in as an ACL user, and held to that user's rules.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use coterie_config::acl::Account;
use coterie_executor::admission::permissions::{self, log_in};
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use coterie_executor::{execute_one, table};
use coterie_protocol::{DatabaseId, Frame, OwnedRequest};
use coterie_server::api::console::Console;
use coterie_server::api::credentials::{basic, is_own_host};

use super::Site;
use super::listener::Ends;
use super::refusal::Refusal;

/// The name that a browser sends after a logout, which counts as no login. No user's name has a space.
pub const NOBODY: &[u8] = b"logged out";

/// Returns the name that a request logs in with.
pub fn user_name(headers: &HeaderMap) -> Option<Vec<u8>> {
    Some(basic(headers.get(header::AUTHORIZATION)?.as_bytes())?.0)
}

/// A client for the time of one request.
pub struct Visitor {
    node: Arc<Node>,
    session: Session,
    ends: Ends,
    has_logged_in: bool,
}

impl FromRequestParts<Arc<Site>> for Visitor {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, site: &Arc<Site>) -> Result<Self, Refusal> {
        let ends = parts.extensions.get::<Ends>().ok_or(Refusal::Protected)?;
        site.node.await_users().await;
        let mut visitor = Visitor::arrive(site.node.clone(), *ends)?;
        if let Some(header) = parts.headers.get(header::AUTHORIZATION)
            && user_name(&parts.headers).is_none_or(|it| it != NOBODY)
        {
            visitor.log_in(header).ok_or(Refusal::Login)?;
            visitor.has_logged_in = true;
        }
        if visitor.session.needs_password() {
            return Err(Refusal::Login);
        }
        let lacks_certificate = site.node.config.load().requires_certificates() && !ends.is_tls;
        match lacks_certificate && !visitor.has_password() {
            true => Err(Refusal::Unproven),
            false => Ok(visitor),
        }
    }
}

impl Visitor {
    /// Begins as the default user, like a new connection.
    fn arrive(node: Arc<Node>, ends: Ends) -> Result<Self, Refusal> {
        let is_local = ends.peer.ip().to_canonical().is_loopback();
        let default = node.acl.default_account();
        if node.config.load().protected_mode && default.user().no_password && !is_local {
            return Err(Refusal::Protected);
        }
        let (peer, local) = (ends.peer.to_string(), ends.local.to_string());
        let id = node.clients.next_id();
        let client = Client::new(id, peer, local, is_local, -1, node.now_ms());
        let mut session = Session::new(client.into(), false);
        session.begin_as(default);
        // A browser can't follow `MOVED`, and a look at a key must not save it from eviction.
        session.origin.proxied = true;
        session.origin.no_touch = true;
        Ok(Visitor {
            node,
            session,
            ends,
            has_logged_in: false,
        })
    }

    /// Logs in by HTTP Basic.
    fn log_in(&mut self, header: &HeaderValue) -> Option<()> {
        let (name, password) = basic(header.as_bytes())?;
        let (session, auth) = (&mut self.session, OwnedRequest::new(&["AUTH"]));
        log_in(&self.node, session, auth.request(), &name, &password).ok()
    }

    pub fn has_logged_in(&self) -> bool {
        self.has_logged_in
    }

    pub fn account(&self) -> &Arc<Account> {
        let user = self.session.origin.user.as_ref();
        user.expect("a visitor begins as the default user")
    }

    fn has_password(&self) -> bool {
        !self.account().user().no_password
    }

    /// Returns a client of the API that acts as this user.
    pub fn console(&self) -> Result<Console, Refusal> {
        let ends = (self.ends.peer, self.ends.local);
        Ok(Console::open(&self.node, ends, self.account().clone())?)
    }

    /// Refuses a request that may come from another site's script, whose name was made to resolve to this node (DNS
    /// rebinding). Such a script knows no password, but it can name a user who needs none.
    pub fn check_host(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let announced = &self.node.config.load().cluster_announce_hostname;
        let host = headers.get(header::HOST);
        match self.has_password()
            || host.is_some_and(|host| is_own_host(host.as_bytes(), announced))
        {
            true => Ok(()),
            false => Err(Refusal::ForeignHost),
        }
    }

    /// Checks that the user may run a command, without running it.
    pub fn check_right(&self, words: &[&str]) -> Result<(), Refusal> {
        let request = OwnedRequest::new(words);
        let request = request.request();
        table::lookup(request)
            .and_then(|command| permissions::admit(&self.node, &self.session, command, request))
            .map_err(|_| Refusal::Rights(words.join(" ")))
    }

    /// Returns whether the user may run a command. Unlike an attempt, asking does not enter `ACL LOG`.
    pub fn may_run(&self, request: &OwnedRequest) -> bool {
        let request = request.request();
        table::find(request)
            .is_ok_and(|it| permissions::is_allowed(&self.node, &self.session, it, request))
    }

    /// Selects the database of the commands that follow.
    pub fn select(&mut self, database: u16) -> Result<(), Refusal> {
        if u32::from(database) >= self.node.engine.store().databases() {
            return Err(Refusal::Parameter("db"));
        }
        if database != 0 {
            // A rule against `SELECT` keeps a user in the first database.
            self.check_right(&["SELECT", &database.to_string()])?;
        }
        self.session.origin.database = DatabaseId(database);
        Ok(())
    }

    /// Runs a command as any client's. It may lock partitions, so this is for the data thread only.
    pub async fn call(&mut self, words: &[&[u8]]) -> Result<Frame, Refusal> {
        let request = OwnedRequest::new(words);
        let reply = execute_one(&self.node, &mut self.session, &request).await;
        match reply.value() {
            Frame::SimpleError { data, .. } => Err(Refusal::Command(data)),
            value => Ok(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_commands::known_commands;
    use coterie_config::Config;

    use super::*;

    #[test]
    fn protected_mode_refuses_other_machines_while_there_is_no_password() {
        let directory = tempfile::tempdir().unwrap();
        let node = Node::made_up(directory.path(), Config::default(), known_commands());
        let from = |peer: &str| {
            let (peer, local) = (peer.parse().unwrap(), "192.0.2.1:80".parse().unwrap());
            Visitor::arrive(
                node.clone(),
                Ends {
                    peer,
                    local,
                    is_tls: false,
                },
            )
        };
        assert!(matches!(from("192.0.2.2:1"), Err(Refusal::Protected)));
        for peer in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert!(!from(peer).unwrap().session.needs_password(), "{peer}");
        }
        node.acl.set_default_password(b"hidden");
        assert!(from("192.0.2.2:1").unwrap().session.needs_password());
    }
}
