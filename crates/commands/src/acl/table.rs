//! Table of the ACL commands.

use coterie_executor::spec::{
    Audit, CommandSpec, Flags, Handler, Metadata, Secrets, command, container, integer, one_of,
    string, word,
};

use super::describe::{getrole, getuser, list, roles, users};
use super::files::{load_command, save_command};
use super::users::{delrole, deluser, setrole, setuser};
use super::{cat, dryrun, genpass, help, log, whoami};

/// Common properties of the subcommands of `ACL`.
const ACL: CommandSpec = CommandSpec::NEW
    .about(Metadata::Settings)
    .flags(&[Flags::ANYTIME])
    .group("server")
    .since("6.0.0");

/// An administrative subcommand.
const ADMIN: CommandSpec = ACL.flags(&[Flags::ADMIN, Flags::NOSCRIPT]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[container("acl", ACL)
    .summary("Manages users and their permissions.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("acl|cat", -2, ACL)
        .describing_server()
        .handler(Handler::Control(cat))
        .summary("Lists the categories of commands, or the commands of one.")
        .flags(&[Flags::NOSCRIPT])
        .arguments(&[string("categoryname").optional()]),
    command("acl|delrole", -3, ADMIN)
        .handler(Handler::Agreed(delrole))
        .summary("Removes roles that no user has.")
        .audited(Audit::Users)
        .secrets(Secrets::None)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("9.2.0")
        .complexity("O(N) for N users")
        .arguments(&[string("rolename").multiple()]),
    command("acl|deluser", -3, ADMIN)
        .handler(Handler::Agreed(deluser))
        .summary("Removes users, and closes their connections.")
        .audited(Audit::Users)
        .secrets(Secrets::None)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .complexity("O(1) for each user")
        .arguments(&[string("username").multiple()]),
    command("acl|dryrun", -4, ADMIN)
        .handler(Handler::Control(dryrun))
        .summary("Checks whether a user may execute a command, without executing it.")
        .secrets(Secrets::None)
        .since("7.0.0")
        .arguments(&[
            string("username"),
            string("command"),
            string("arg").zero_or_more(),
        ]),
    command("acl|genpass", -2, ACL)
        .handler(Handler::Control(genpass))
        .summary("Generates a random password.")
        .flags(&[Flags::NOSCRIPT])
        .arguments(&[integer("bits").optional()]),
    command("acl|getrole", 3, ADMIN)
        .handler(Handler::Control(getrole))
        .summary("Describes a role: its permissions and its users.")
        .secrets(Secrets::None)
        .since("9.2.0")
        .complexity("O(N) for N users")
        .arguments(&[string("rolename")]),
    command("acl|getuser", 3, ADMIN)
        .with_stale_users()
        .handler(Handler::Control(getuser))
        .summary("Describes a user: flags, passwords, permissions.")
        .secrets(Secrets::None)
        .complexity("O(N) for a user with N rules")
        .history(&[
            ("6.2.0", "Returns channel patterns."),
            ("7.0.0", "Returns selectors, and patterns as rules."),
        ])
        .arguments(&[string("username")]),
    command("acl|help", 2, ACL)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands."),
    command("acl|list", 2, ADMIN)
        .handler(Handler::Control(list))
        .summary("Lists all roles and users with their rules, in the format of the ACL file.")
        .complexity("O(N) for N users"),
    command("acl|load", 2, ADMIN)
        .handler(Handler::Deferred(load_command))
        .summary("Replaces all users by those of the ACL file.")
        .audited(Audit::Users)
        .complexity("O(N) for N users"),
    command("acl|log", -2, ADMIN)
        .handler(Handler::Control(log))
        .summary("Lists recent refusals, or clears the list.")
        .secrets(Secrets::None)
        .complexity("O(N) for N entries")
        .arguments(&[one_of("operation", &[integer("count"), word("reset", "RESET")]).optional()]),
    command("acl|roles", 2, ADMIN)
        .handler(Handler::Control(roles))
        .summary("Lists the names of all roles.")
        .since("9.2.0")
        .complexity("O(N) for N users and roles"),
    command("acl|save", 2, ADMIN)
        .handler(Handler::Deferred(save_command))
        .summary("Writes all users to the ACL file.")
        .audited(Audit::Users)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .complexity("O(N) for N users"),
    command("acl|setrole", -3, ADMIN)
        .handler(Handler::Agreed(setrole))
        .summary("Adds a role, or changes its rules for all users that have it.")
        .audited(Audit::Users)
        .secrets(Secrets::UserRules)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("9.2.0")
        .complexity("O(N+M) for N rules and M users")
        .arguments(&[string("rolename"), string("rule").zero_or_more()]),
    command("acl|setuser", -3, ADMIN)
        .handler(Handler::Agreed(setuser))
        .summary("Adds a user, or changes its rules.")
        .audited(Audit::Users)
        .secrets(Secrets::UserRules)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .complexity("O(N) for N rules")
        .history(&[
            ("6.2.0", "Rules for channels."),
            (
                "7.0.0",
                "Selectors, and rules for reading and writing keys.",
            ),
        ])
        .arguments(&[string("username"), string("rule").zero_or_more()]),
    command("acl|users", 2, ADMIN)
        .handler(Handler::Control(users))
        .summary("Lists the names of all users.")
        .complexity("O(N) for N users"),
    command("acl|whoami", 2, ACL)
        .describing_server()
        .handler(Handler::Control(whoami))
        .summary("Returns the user that the connection is logged in as.")
        .flags(&[Flags::NOSCRIPT]),
];
