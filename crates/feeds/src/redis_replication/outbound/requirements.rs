//! Checks that a replica can load its snapshot, before it gets the last byte.
//!
//! After that byte, Redis replaces its `dump.rdb`. A value that it can't load then makes it exit, at every later start too.

use coterie_executor::feeds::outbound::Module;
use coterie_executor::session::replica::Server;
use coterie_rdb::export::Format;
use coterie_rdb::requirement::{Requirement, SET, STREAM};

use super::link::Link;

#[derive(Debug, thiserror::Error)]
pub enum Unmet {
    #[error(
        "{0}. Change or delete the key, or raise replica-version if the replica is such a Redis"
    )]
    Version(Requirement),
    #[error(
        "arrays need Redis 8.8, and these are too large to follow the snapshot as commands. Set 'replica-version 8.8.0' \
         if no Redis replica is older, or else raise 'client-output-buffer-limit replica'"
    )]
    Arrays,
    #[error(
        "the key '{key}' needs the {module} module. Once the replica has that, add it to replica-modules"
    )]
    Module { key: String, module: &'static str },
}

impl Link {
    pub fn check(&self, requirement: &Requirement) -> Result<(), Unmet> {
        let may_be_sent = match requirement.type_name.as_str() {
            // It arrives without the state that is not replicated afterwards either.
            STREAM => true,
            SET => self.replica.has_member_expiry,
            _ => requirement.is_of_state() && self.replica.format != Format::Redis7,
        };
        if !self.is_checked() || may_be_sent {
            return Ok(());
        }
        if !requirement.is_met_by(self.oldest_version()) {
            return Err(match requirement.type_name.as_str() {
                "array" => Unmet::Arrays,
                _ => Unmet::Version(requirement.clone()),
            });
        }
        match Module::of_type(&requirement.type_name) {
            Some(module) if !self.has(module) => Err(Unmet::Module {
                key: requirement.key.clone(),
                module: module.name(),
            }),
            _ => Ok(()),
        }
    }

    /// Returns the oldest Redis that the replica may be.
    pub(crate) fn oldest_version(&self) -> (u8, u8) {
        let [_, major, minor, _] = self
            .node
            .config
            .load()
            .replica_version
            .number()
            .to_be_bytes();
        let proven = match self.wanted.server {
            // The setting is about Redis, whose later encodings Valkey lacks.
            Server::Valkey => return (7, 0),
            Server::Unknown | Server::EarlierCoterie => (7, 0),
            Server::Redis8 => (8, 0),
            Server::Coterie => (8, 8),
        };
        proven.max((major, minor))
    }

    /// Returns the module that a value needs, if nothing but the `*` in `replica-modules` says that the replica has it.
    pub(crate) fn assumed_module(&self, requirement: &Requirement) -> Option<Module> {
        Module::of_type(&requirement.type_name)
            .filter(|it| self.is_checked() && !self.surely_has(*it))
    }

    fn is_checked(&self) -> bool {
        // A tool that sends `SYNC` loads nothing.
        self.replica.acknowledges && self.wanted.server != Server::Coterie
    }

    fn has(&self, module: Module) -> bool {
        self.surely_has(module)
            || self.is_listed("*") && !self.node.feeds.has_lacked(&self.replica, module)
    }

    fn surely_has(&self, module: Module) -> bool {
        match module.name() {
            // They come with the version.
            "array" => true,
            "json" if self.is_listed("ReJSON") => true,
            "suggestions" if self.is_listed("search") && self.wanted.server != Server::Valkey => {
                true
            }
            name => self.is_listed(name),
        }
    }

    fn is_listed(&self, name: &str) -> bool {
        let config = self.node.config.load();
        config
            .replica_modules
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name))
    }
}
