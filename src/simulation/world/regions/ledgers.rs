//! Transactions that append one entry to the ledgers of several partitions. The entry names those, so half of one shows.

use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_executor::node::Node;

use crate::simulation::world::workload::{TAGS, run};
use crate::simulation::{Ms, one_of};

/// The entries of each tag's ledger.
#[derive(PartialEq, Eq, Debug)]
pub struct Ledgers(Vec<Vec<String>>);

/// Sends a transaction, and notes its entry if it is acknowledged.
pub async fn append(node: Arc<Node>, now: Ms, acknowledged: Arc<Mutex<Vec<String>>>) {
    let tags = one_of(&["a", "b", "ab", "cd", "ad", "bc", "abcd"]);
    let entry = format!("{now}{tags}");
    let appends = Vec::from_iter(
        tags.chars()
            .map(|tag| format!("APPEND ledger{{{tag}}} {entry},")),
    );
    let reply = run(&node, &format!("MULTI;{};EXEC", appends.join(";"))).await;
    tracing::debug!("transaction {entry}: {reply:?}");
    if reply.is_ok_and(|it| it.len() == tags.len()) {
        acknowledged.lock().push(entry);
    }
}

/// Returns whether encoded effects have an entry for all ledgers.
pub fn are_all_in(effects: &[u8]) -> bool {
    String::from_utf8_lossy(effects).contains(&String::from_iter(TAGS))
}

impl Ledgers {
    pub async fn read(node: Arc<Node>) -> Result<Ledgers, String> {
        let reads = TAGS.map(|tag| format!("GETRANGE ledger{{{tag}}} 0 -1"));
        let texts = run(&node, &format!("MULTI;{};EXEC", reads.join(";"))).await?;
        assert_eq!(texts.len(), TAGS.len());
        let entries = |text: &String| text.split_terminator(',').map(str::to_owned).collect();
        Ok(Ledgers(texts.iter().map(entries).collect()))
    }

    fn has(&self, entry: &String) -> bool {
        TAGS.iter()
            .zip(&self.0)
            .all(|(tag, ledger)| !entry.contains(*tag) || ledger.contains(entry))
    }

    /// Checks that they have only whole transactions, and these among them.
    pub fn check(&self, confirmed: &[String]) -> Result<(), String> {
        if let Some(entry) = self.0.iter().flatten().find(|it| !self.has(it)) {
            return Err(format!("torn: the standby has part of transaction {entry}"));
        }
        match confirmed.iter().find(|it| !self.has(it)) {
            Some(entry) => Err(format!(
                "lost: the standby has confirmed transaction {entry}"
            )),
            None => Ok(()),
        }
    }

    pub fn check_prefix_of(&self, primary: &Ledgers) -> Result<(), String> {
        match self
            .0
            .iter()
            .zip(&primary.0)
            .find(|(own, all)| !all.starts_with(own))
        {
            Some((own, all)) => Err(format!("diverged: the ledger {own:?} from {all:?}")),
            None => Ok(()),
        }
    }
}
