//! `COTERIE.CONSISTENCY`: number of replicas that the requests of one connection wait for.

use coterie_cluster::topology::{InvalidQuorum, Quorum};
use coterie_executor::session::Consistency;
use coterie_executor::{CommandError, CommandResult, Control};

pub fn consistency(call: &mut Control<'_, '_>) -> CommandResult {
    if call.request.len() == 1 {
        show(call);
        return Ok(());
    }
    let words: Vec<&[u8]> = call.request.iter().skip(1).collect();
    call.session.origin.consistency = chosen(call.session.origin.consistency, &words)?;
    call.reply.ok();
    Ok(())
}

/// Returns the quorums of a connection after applying these words.
pub(super) fn chosen(mut now: Consistency, words: &[&[u8]]) -> Result<Consistency, CommandError> {
    if let [word] = words
        && word.eq_ignore_ascii_case(b"default")
    {
        (now.read, now.write) = (None, None);
        return Ok(now);
    }
    let (pairs, []) = words.as_chunks::<2>() else {
        return Err(CommandError::Syntax);
    };
    for [kind, level] in pairs {
        let level = quorum(level)?;
        match kind.to_ascii_lowercase().as_slice() {
            b"read" => now.read = Some(level),
            b"write" => now.write = Some(level),
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(now)
}

/// Parses a quorum.
pub(super) fn quorum(word: &[u8]) -> Result<Quorum, CommandError> {
    let word = str::from_utf8(word).map_err(|_| CommandError::err(InvalidQuorum))?;
    word.parse().map_err(CommandError::err)
}

fn show(call: &mut Control<'_, '_>) {
    let chosen = call.session.origin.consistency;
    let text = |level: Option<Quorum>| level.map_or("default".to_owned(), |it| it.to_string());
    call.reply.map(3);
    call.reply.bulk(b"read");
    call.reply.bulk(text(chosen.read).as_bytes());
    call.reply.bulk(b"write");
    call.reply.bulk(text(chosen.write).as_bytes());
    call.reply.bulk(b"local-reads");
    let local_reads = super::yes_or_no(chosen.local_reads);
    call.reply.bulk(local_reads.as_bytes());
}
