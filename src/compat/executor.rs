//! The executor's items under the paths and signatures that `commands` has released.

/// Items of `commands`.
pub mod commands {
    use std::sync::Arc;

    use coterie_protocol::{DatabaseId, OwnedRequest, Request};

    use crate::executor::{self, Pipeline};
    use crate::node::Node;
    use coterie_commands::commands::table::register;
    use session::Session;

    pub use crate::executor::attempt::{Outcome, attempt_prepared as execute_prepared};
    pub use crate::executor::batch::Batch;
    pub use crate::executor::blocking::serve_always;
    pub use crate::executor::commit::{wait as conclude, wait_for_quorum as conclude_commits};
    pub use crate::executor::delay::Delay;
    pub use crate::executor::offload::run_aside;
    pub use crate::executor::prefetch::{Prepared, prefetch};
    pub use crate::executor::session::multi::{Queue, Watched};
    pub use crate::executor::spec::categories;
    pub use crate::executor::statistics::Pending;
    pub use crate::executor::{
        Argument, Call, Categories, CommandError, CommandResult, CommandSpec, Control, Deferred,
        Docs, Flags, Handler, Haste, KeyFlags, KeySpec, Keys, Locks, Patience, Wait,
    };
    pub use crate::server::forwarded::Executors;
    pub use crate::server::native::NativeClients;

    /// State of one connection.
    pub mod session {
        pub use crate::executor::session::backup::Reading;
        pub use crate::executor::session::replica::Handshake;
        pub use crate::executor::session::{
            Consistency, Message, Origin, ReplyMode, RequestState, Session,
        };
    }

    /// Adds the keys of a request to those that are prefetched.
    pub fn prepare<'a>(
        keys: &mut crate::store::Prefetch<'a>,
        database: DatabaseId,
        request: Request<'a>,
    ) -> Prepared {
        register();
        executor::prefetch::prepare(keys, database, request)
    }

    /// Tries to execute a request, appending its reply to `out`.
    pub fn execute(
        node: &Arc<Node>,
        session: &mut Session,
        request: Request<'_>,
        out: &mut Vec<u8>,
        batch: &mut Batch,
    ) -> Outcome {
        register();
        executor::attempt::attempt(node, session, request, out, batch)
    }

    /// Executes a request, and returns its encoded reply.
    pub async fn perform(
        node: &Arc<Node>,
        session: &mut Session,
        request: &OwnedRequest,
    ) -> Vec<u8> {
        register();
        executor::execute_one(node, session, request).await.bytes
    }

    /// Executes requests for a caller without a connection, and returns their encoded replies.
    pub async fn perform_all(
        node: &Arc<Node>,
        mut session: Session,
        requests: &[OwnedRequest],
    ) -> Vec<u8> {
        register();
        let replies = executor::execute(node, &mut session, Pipeline::new(requests));
        replies.await.into_bytes()
    }

    /// Waits for a deferred reply, and appends it.
    pub async fn append_reply(
        pending: Pending,
        node: &Node,
        session: &mut Session,
        out: &mut Vec<u8>,
    ) {
        session.outstanding.release();
        out.extend_from_slice(&pending.wait(node).await);
    }
}

/// Items of `commands::table`, which work before there is a node.
pub mod table {
    use coterie_protocol::Request;

    use crate::executor::{CommandError, table};
    use coterie_commands::commands::table::register;

    pub use crate::executor::table::Command;

    /// Returns the number of commands, subcommands included.
    pub fn len() -> usize {
        all().len()
    }

    /// Returns every command, each container followed by its subcommands.
    pub fn all() -> &'static [Command] {
        register();
        table::all()
    }

    /// Finds a command by its name in any case.
    pub fn by_name(name: &[u8]) -> Option<&'static Command> {
        register();
        table::by_name(name)
    }

    /// Finds the command of a request, and checks the number of its arguments.
    pub fn find(request: Request<'_>) -> Result<&'static Command, CommandError> {
        register();
        table::find(request)
    }

    /// Finds the command of a request, whatever the number of its arguments.
    pub fn lookup(request: Request<'_>) -> Result<&'static Command, CommandError> {
        register();
        table::lookup(request)
    }
}
