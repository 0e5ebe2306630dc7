//! The checks of a user's call that a RESP connection makes in other ways. The executor checks the commands themselves.

use coterie_config::acl::Account;
use coterie_executor::admission::permissions;
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use coterie_executor::{CommandError, CommandResult, table};
use coterie_protocol::internal::login::{SignedBlock, cover};
use coterie_protocol::internal::request_id::{NO_ID, RequestId};
use coterie_protocol::{DatabaseId, OwnedRequest};

use super::call::{Ids, errors};

const TOO_LONG: CommandError =
    CommandError::line("ERR An argument of this call exceeds proto-max-bulk-len");
const NOT_EXECUTED: &str = "TRYAGAIN Another request of this call was refused";

/// Checks the size of the arguments, and that the user may run the commands that the call's settings stand for.
pub(super) fn admit(node: &Node, session: &Session, requests: &[Vec<&[u8]>]) -> CommandResult {
    let limit = node.config.load().proto_max_bulk_len as usize;
    if requests.iter().flatten().any(|it| it.len() > limit) {
        return Err(TOO_LONG);
    }
    let check = |words: &[&str]| {
        let request = OwnedRequest::new(words);
        let command = table::find(request.request())?;
        permissions::admit(node, session, command, request.request())
    };
    let origin = &session.origin;
    if origin.database != DatabaseId::DEFAULT {
        check(&["SELECT", &origin.database.0.to_string()])?;
    }
    let implied: [(bool, &[&str]); 4] = [
        (
            origin.consistency.read.is_some(),
            &["COTERIE.CONSISTENCY", "READ"],
        ),
        (
            origin.consistency.write.is_some(),
            &["COTERIE.CONSISTENCY", "WRITE"],
        ),
        (origin.consistency.local_reads, &["READONLY"]),
        (origin.no_touch, &["CLIENT", "NO-TOUCH", "ON"]),
    ];
    let mut used = implied.into_iter().filter(|(is_used, _)| *is_used);
    used.try_for_each(|(_, words)| check(words))
}

/// Returns the reply that issues a block of ids to a user; `None` if there is none, or no secret to sign it with.
pub(super) fn sign(node: &Node, account: &Account, first: Option<RequestId>) -> Option<Vec<u8>> {
    let secrets = node.replication()?.transport.secrets();
    Some(SignedBlock::new(first?, account.name(), &secrets.first)?.encode())
}

/// Returns whether all ids were issued to this user.
pub(super) fn owns(node: &Node, account: &Account, ids: &Ids) -> bool {
    let is_signed = |block: &SignedBlock| {
        node.replication().is_some_and(|replication| {
            let secrets = replication.transport.secrets();
            let mut accepted = std::iter::once(&secrets.first).chain(&secrets.second);
            accepted.any(|secret| block.is_for(account.name(), secret))
        })
    };
    cover(&ids.blocks, &ids.ids) && ids.blocks.iter().all(is_signed)
}

/// Returns the replies that make a client send its requests again without ids, where that is safe.
pub(super) fn refuse_ids(ids: &Ids, count: usize) -> Vec<u8> {
    let lines = (0..count).map(|index| match ids.ids.get(index) {
        Some(Some(_)) => NO_ID,
        _ => NOT_EXECUTED,
    });
    lines
        .flat_map(|line| errors(&CommandError::line(line), 1))
        .collect()
}
