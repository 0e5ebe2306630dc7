//! Asks all members of a cluster the same question, in parallel.

use std::time::Duration;

pub use coterie_cluster::doctor::Answers;

use super::topology::{Member, Topology};
use crate::client::{Client, ClientError, Target};

/// Time limit for the answers of nodes other than the given one.
const PATIENCE: Duration = Duration::from_secs(3);
/// Number of nodes that are asked in parallel.
const ASKED_AT_ONCE: usize = 32;

/// Asks every member. The node that has told the topology is asked through `client`, and its error is that of the
/// whole survey.
pub fn survey<T: Send>(
    target: &Target,
    client: &mut Client,
    topology: &Topology,
    ask: impl Fn(&mut Client) -> Result<T, ClientError> + Sync,
) -> Result<Answers<T>, ClientError> {
    let ask_other = |member: &Member| {
        if topology.is_own(member) || member.liveness == "down" {
            return None;
        }
        let client = Client::connect_within(&target_of(target, member), PATIENCE);
        let answer = client.and_then(|mut client| {
            // Another node may have the address of one that is not heard.
            if member.liveness != "up" && !Topology::ask(&mut client)?.is_own(member) {
                return Err(ClientError::Refused(
                    "another node has its address".to_owned(),
                ));
            }
            ask(&mut client)
        });
        Some(answer.map_err(|error| error.to_string()))
    };
    let (own, mut answers) = std::thread::scope(|scope| {
        let others = scope.spawn(|| in_parallel(&topology.members, &ask_other));
        (ask(client), others.join().unwrap_or_default())
    });
    let own = own?;
    answers.resize_with(topology.members.len(), not_asked);
    if let Some(index) = topology.members.iter().position(|it| topology.is_own(it)) {
        answers[index] = Some(Ok(own));
    }
    Ok(answers)
}

/// Returns the way to another member, with the same password and certificates.
pub fn target_of(target: &Target, member: &Member) -> Target {
    Target {
        address: member.address.clone(),
        ..target.clone()
    }
}

fn in_parallel<T: Send>(
    members: &[Member],
    ask: &(impl Fn(&Member) -> Option<Result<T, String>> + Sync),
) -> Answers<T> {
    let mut answers = Vec::with_capacity(members.len());
    for members in members.chunks(ASKED_AT_ONCE) {
        std::thread::scope(|scope| {
            let asked: Vec<_> = (members.iter())
                .map(|member| scope.spawn(move || ask(member)))
                .collect();
            let joined = asked.into_iter().map(|it| it.join());
            answers.extend(joined.map(|it| it.unwrap_or_else(|_| not_asked())));
        });
    }
    answers
}

fn not_asked<T>() -> Option<Result<T, String>> {
    Some(Err("could not be queried".to_owned()))
}
