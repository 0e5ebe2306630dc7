//! Tells the server's refusals from the errors of scripts, which can have any code.
//!
//! A script that writes and then returns `TRYAGAIN` has taken effect, and must not be repeated. Nodes send each other only the
//! reply, so its sentence has to decide.

use coterie_protocol::Request;

use crate::spec::Handler;
use crate::table;

/// The beginnings of the lines with which a node refuses a script, or says that its outcome is unknown.
const REFUSALS: &[&str] = &[
    "BUSY Redis is busy",
    "CLUSTERDOWN No majority of the replicas",
    "CLUSTERDOWN No majority of the voting nodes confirms",
    "CLUSTERDOWN Not enough replicas can be reached",
    "CLUSTERDOWN The key is locked by a transaction",
    "CLUSTERDOWN This member of a cluster",
    "CLUSTERDOWN This node was removed",
    "LOADING A restore or import",
    "LOADING The copy from the primary region",
    "LOADING The full sync from the source",
    "MISCONF Errors writing to the write-ahead log",
    "NOID This request can't be deduplicated",
    "NOQUORUM Not enough replicas",
    "NOQUORUM The node that executed the write",
    "NOREPLICAS Not enough good replicas",
    "NOREPLICAS The standby region lags",
    "OOM allow-oom flag is not set",
    "OOM command not allowed when used memory",
    "OOM The values that this command needs",
    "OOM This command needs ",
    "READONLY This region accepts no writes",
    "READONLY You can't write against a read only replica",
    "TRYAGAIN An earlier request of this call",
    "TRYAGAIN Another request of this call",
    "TRYAGAIN The forwarded request arrived too late",
    "TRYAGAIN The leader has changed",
    "TRYAGAIN The partition is migrating",
    "TRYAGAIN The transaction lost its locks",
    "TRYAGAIN This node can't confirm",
    "TRYAGAIN This node has not applied",
];

/// Returns whether the error that a script's request got is one of the server's.
pub fn is_refusal(line: &[u8]) -> bool {
    REFUSALS.iter().any(|it| line.starts_with(it.as_bytes()))
}

/// Returns whether a request runs a user's code.
pub fn runs_script(request: Request<'_>) -> bool {
    table::find(request).is_ok_and(|it| matches!(it.spec.handler, Handler::Script(_)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Lines that only other commands get, or that a script can get only from a command that it calls.
    const ELSEWHERE: &[&str] = &[
        "CLUSTERDOWN {0}",
        "NOQUORUM {0}",
        "NOQUORUM Partitions that were cleared",
        "NOQUORUM Some nodes may no longer",
        "NOQUORUM The keys were deleted",
        "TRYAGAIN Cluster-wide settings",
        "TRYAGAIN The change kept conflicting",
        "TRYAGAIN The database is still becoming",
    ];

    fn source(path: &Path) -> String {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.map(|it| source(&it.unwrap().path())).collect(),
            Err(_) => {
                let text = std::fs::read_to_string(path).unwrap();
                text.split("#[cfg(test)]").next().unwrap().to_owned()
            }
        }
    }

    #[test]
    fn the_list_has_every_refusal_of_the_executor() {
        let source = source(Path::new("src"));
        let code = |line: &str| line.split_once(' ').map(|it| it.0.to_owned());
        let has_code = |line: &&str| REFUSALS.iter().any(|it| code(it) == code(line));
        let lines = Vec::from_iter(source.split('"').filter(has_code));
        assert!(lines.len() > REFUSALS.len());
        for line in lines {
            let is_known =
                is_refusal(line.as_bytes()) || ELSEWHERE.iter().any(|it| line.starts_with(it));
            assert!(is_known, "{line}");
        }
    }
}
