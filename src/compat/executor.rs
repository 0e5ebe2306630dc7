//! The executor's items under the paths and signatures that `commands` has released.

/// Items of `commands`.
pub mod commands {
    use std::sync::Arc;

    use coterie_commands::commands::table::register;
    use coterie_executor::executor::{self, Pipeline};
    use coterie_executor::node::Node;
    use coterie_protocol::{DatabaseId, OwnedRequest, Request};

    use session::Session;

    pub use coterie_executor::executor::attempt::{Outcome, attempt_prepared as execute_prepared};
    pub use coterie_executor::executor::batch::Batch;
    pub use coterie_executor::executor::blocking::serve_always;
    pub use coterie_executor::executor::commit::{
        wait as conclude, wait_for_quorum as conclude_commits,
    };
    pub use coterie_executor::executor::delay::Delay;
    pub use coterie_executor::executor::offload::run_aside;
    pub use coterie_executor::executor::prefetch::{Prepared, prefetch};
    pub use coterie_executor::executor::session::multi::{Queue, Watched};
    pub use coterie_executor::executor::statistics::Pending;
    pub use coterie_executor::executor::{
        Argument, Call, Categories, CommandError, CommandResult, CommandSpec, Control, Deferred,
        Docs, Flags, Handler, Haste, KeyFlags, KeySpec, Keys, Locks, Patience, Wait,
    };
    pub use coterie_server::server::forwarded::Executors;
    pub use coterie_server::server::native::NativeClients;

    /// State of one connection.
    pub mod session {
        pub use coterie_executor::executor::session::backup::Reading;
        pub use coterie_executor::executor::session::replica::Handshake;
        pub use coterie_executor::executor::session::{
            Consistency, Message, Origin, ReplyMode, RequestState, Session,
        };
    }

    /// Adds the keys of a request to those that are prefetched.
    pub fn prepare<'a>(
        keys: &mut coterie_store::store::Prefetch<'a>,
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
        mut pending: Pending,
        node: &Node,
        session: &mut Session,
        out: &mut Vec<u8>,
    ) {
        session.outstanding.release();
        pending.resume(session).await;
        out.extend_from_slice(&pending.wait(node).await);
    }
}

/// Items of `commands::table`, which work before there is a node.
pub mod table {
    use coterie_protocol::Request;

    use coterie_commands::commands::table::register;
    use coterie_executor::executor::{CommandError, table};

    pub use coterie_executor::executor::table::Command;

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
