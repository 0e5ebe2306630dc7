//! Released paths of the clock, settings, permissions and TLS.

pub mod acl {
    pub use coterie_config::acl::{
        Access, AccessRequest, Account, Accounts, Acl, DEFAULT_USER, Denied, Dialect,
        KnownCommands, PasswordHash, RuleError, Selector, User, has_spaces, merge_selectors,
    };

    pub use crate::compat::functions::category;

    pub mod file {
        pub use coterie_config::acl::file::{Users, parse, text};
    }

    pub mod log {
        pub use coterie_config::acl::log::{Context, Entry, Log, LogEntry, Numbered, Reason};
    }
}

pub mod clock {
    pub use coterie_base::clock::{Clock, Steady, next_tick, now_ns, ticks};
}

pub mod doors {
    pub use coterie_config::config::doors::{
        Door, can_leave, connect, datagrams, listen, local, wrong_source,
    };
}

pub mod events {
    pub use coterie_base::events::{EventClasses, Subkeys};
}

pub mod glob {
    pub use coterie_protocol::text::glob::{Case, has_wildcard, matches};
}

pub mod service {
    pub use coterie_config::service::{
        PidFile, check_program, detach, flaw_in_settings, is_detached, is_restarted, is_supervised,
        leave_terminal, reload_settings, start_again, start_again_with, take_handover,
        tell_failure, tell_ready,
    };
}

pub mod tls {
    pub use coterie_config::tls::{
        CertificateError, Certificates, Failure, Flaw, common_name, named_side, tool_side,
    };
}
