//! Released paths of commands, scripts and the server.

/// The commands, with the executor's items that were among them.
pub mod commands {
    pub use coterie_commands::commands::{
        announce_masters, cluster_info, configured_users, give_notice_of_drains,
        give_notice_of_stop, hear_of_library, known_commands, load_users, open_functions,
        tell_of_libraries, write_topology,
    };

    pub use crate::compat::executor::commands::{
        Argument, Batch, Call, Categories, CommandError, CommandResult, CommandSpec, Control,
        Deferred, Delay, Docs, Executors, Flags, Handler, Haste, KeyFlags, KeySpec, Keys, Locks,
        NativeClients, Outcome, Patience, Pending, Prepared, Queue, Wait, Watched, append_reply,
        conclude, conclude_commits, execute, execute_prepared, perform, perform_all, prefetch,
        prepare, run_aside, serve_always, session,
    };
    pub use crate::compat::executor::table;

    pub mod agreement {
        pub use coterie_commands::commands::agreement::{compare_with_own, put_in_force, unshared};
    }

    pub mod categories {
        pub use coterie_executor::executor::spec::categories::{ARRAY, names, of};
    }

    /// `COMMAND`.
    pub mod command {
        pub use coterie_commands::commands::command::COMMANDS;

        /// Keys among the arguments of a command.
        pub mod keys {
            pub use coterie_commands::commands::command::keys::of;
            pub use coterie_executor::executor::spec::key_access::accesses;
        }
    }

    pub mod config {
        pub use coterie_commands::commands::config::COMMANDS;

        pub mod unsaved {
            pub use coterie_commands::commands::config::unsaved::Unsaved;
        }
    }

    pub mod module_values {
        pub use coterie_commands::commands::module_values::register_types;
    }

    pub mod replicaof {
        pub use coterie_commands::commands::replicaof::COMMANDS;

        pub mod report {
            pub use coterie_commands::commands::replicaof::report::{
                Summary, with_source, write_role,
            };
        }
    }

    pub mod report {
        pub use coterie_commands::commands::report::{
            Buffers, Field, MemoryFigures, Section, Topic, Value, excess, gather, human_bytes,
            mode, ratio, render, without_data,
        };

        pub mod tier {
            pub use coterie_commands::commands::report::tier::{of_files, of_keys, tier};
        }

        pub mod totals {
            pub use coterie_commands::commands::report::totals::{DatabaseTotals, Totals};
        }
    }
}

pub mod lua {
    pub use coterie_lua::lua::{
        BAD_NAME, Computation, Digest, Ended, Host, Interpreter, LoadError, LogLevel, MayGoOn,
        REDIS_VERSION, RedisVersion, Registered, Run, digest_of, interpreter_bytes, is_name,
    };

    pub mod functions {
        pub use coterie_lua::lua::functions::{
            Change, Changed, Conflict, FLAGS, Function, FunctionFlags, Functions, Libraries,
            Library, Noted, Running, Unreadable, decode,
        };
    }

    pub mod scripts {
        pub use coterie_lua::lua::scripts::{Scripts, Watched};
    }
}

pub mod server {
    pub use coterie_server::server::{ListenError, Server, StartError};

    pub mod forwarded {
        pub use coterie_server::server::forwarded::Executors;
    }

    pub mod native {
        pub use coterie_server::server::native::NativeClients;
    }

    pub mod workers {
        pub use coterie_server::server::workers::{Worker, Workers};
    }
}
