//! The messages for a denied request, in the words of the reported version of Redis.

use coterie_config::acl::{Denied, Dialect};
use coterie_protocol::Request;

use crate::CommandError;
use crate::node::Node;
use crate::table::Command;

/// Valkey's words, since no version of Redis has this refusal.
const NO_DATABASE: &str = "No permissions to access database";

/// Returns the dialect that `redis-version` asks for.
pub fn dialect(node: &Node) -> Dialect {
    match node.config.load().redis_version.is_before_7_2() {
        true => Dialect::Redis7,
        false => Dialect::Redis8,
    }
}

/// A user's lack of a permission.
pub struct Denial<'a> {
    dialect: Dialect,
    user: &'a [u8],
    command: &'static str,
    denied: Denied,
}

impl<'a> Denial<'a> {
    pub fn new(node: &Node, user: &'a [u8], command: &Command, denied: Denied) -> Self {
        Denial {
            dialect: dialect(node),
            user,
            command: command.spec.name,
            denied,
        }
    }

    /// Returns the error for a client.
    pub fn error(&self) -> CommandError {
        CommandError::Line(format!("NOPERM {}", self.reason()).into())
    }

    /// Returns the error for a queued command, whose user has lost the permission since.
    pub(crate) fn in_exec(&self) -> CommandError {
        let reason = match self.denied {
            Denied::Database(_) => "no permission",
            Denied::Command => "no permission to execute the command or subcommand",
            Denied::Key(_) => "no permission to touch the specified keys",
            Denied::Channel(_) => "no permission to access one of the channels used as arguments",
        };
        let line = format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
             This command is no longer allowed for the following reason: {reason}"
        );
        CommandError::Line(line.into())
    }

    /// Returns the error for a script.
    pub fn in_script(&self) -> String {
        let in_general = || format!("ERR ACL failure in script: {}", self.reason());
        let what = match self.denied {
            _ if self.dialect != Dialect::Redis7 => return in_general(),
            Denied::Database(_) => return in_general(),
            Denied::Command => "run this command or subcommand",
            Denied::Key(_) => "access at least one of the keys mentioned in the command arguments",
            Denied::Channel(_) => "publish to the channel mentioned in the command",
        };
        format!("ERR The user executing the script can't {what}")
    }

    /// Returns the reply to `ACL DRYRUN`, the only one that names the key or channel.
    pub fn in_detail(&self, request: Request<'_>) -> Vec<u8> {
        let mut text = match self.dialect {
            Dialect::Redis7 => b"This user".to_vec(),
            Dialect::Redis8 => [b"User ", self.user].concat(),
        };
        let (verb, name, noun) = match self.denied {
            Denied::Database(place) => {
                text.extend(b" has no permissions to access database ");
                text.extend(request.arg(place));
                return text;
            }
            Denied::Command => ("run", self.command.as_bytes(), "command"),
            Denied::Key(place) => ("access", request.arg(place), "key"),
            Denied::Channel(place) => ("access", request.arg(place), "channel"),
        };
        text.extend(format!(" has no permissions to {verb} the '").bytes());
        text.extend(name);
        text.extend(format!("' {noun}").bytes());
        text
    }

    fn reason(&self) -> String {
        let (user, command) = (String::from_utf8_lossy(self.user), self.command);
        let noun = match self.denied {
            Denied::Database(_) => return NO_DATABASE.to_owned(),
            Denied::Command => None,
            Denied::Key(_) => Some("key"),
            Denied::Channel(_) => Some("channel"),
        };
        match (self.dialect, noun) {
            (Dialect::Redis7, None) => {
                format!("this user has no permissions to run the '{command}' command")
            }
            (Dialect::Redis7, Some(noun)) => format!(
                "this user has no permissions to access one of the {noun}s used as arguments"
            ),
            (Dialect::Redis8, None) => {
                format!("User {user} has no permissions to run the '{command}' command")
            }
            (Dialect::Redis8, Some(noun)) => format!("No permissions to access a {noun}"),
        }
    }
}
