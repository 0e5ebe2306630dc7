//! Waits for a side that replicates the other, so that replication lag is not taken for a difference.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::CompareError;
use super::side::Side;
use crate::cluster::info::Info;

const ASKED_EVERY: Duration = Duration::from_millis(50);

/// The waits of one comparison.
pub struct Lag {
    /// Time limit for each wait. It is zero once a wait has failed, or each database would take as long.
    timeout: Duration,
}

impl Lag {
    pub fn new(timeout: Duration) -> Lag {
        Lag { timeout }
    }

    /// Waits until a replica has the writes that the other side has now. Returns whether it is still behind.
    pub fn wait(&mut self, sides: &mut [Side; 2]) -> Result<bool, CompareError> {
        let goals = [sides[1].replication()?, sides[0].replication()?];
        let (began, mut has_told) = (Instant::now(), false);
        for (side, masters) in sides.iter_mut().zip(&goals) {
            while side.replication()?.iter().any(|it| is_behind(it, masters)) {
                if began.elapsed() >= self.timeout {
                    self.timeout = Duration::ZERO;
                    return Ok(true);
                }
                if !has_told && began.elapsed() >= Duration::from_secs(1) {
                    eprintln!("Waiting for {} to catch up.", side.address);
                    has_told = true;
                }
                sleep(ASKED_EVERY);
            }
        }
        Ok(false)
    }
}

/// Returns whether a server is yet to get writes that these masters have.
fn is_behind(replica: &Info, masters: &[Info]) -> bool {
    // What a link lacks that has stopped for good is a difference.
    if replica.text("role") != "slave" || replica.number("master_link_stopped") == 1 {
        return false;
    }
    let end_of = |id: &str| {
        let same = masters
            .iter()
            .filter(|it| it.text("master_replid").starts_with(id));
        same.map(|it| it.number("master_repl_offset")).max()
    };
    replica.number("master_sync_in_progress") == 1
        || positions(replica)
            .into_iter()
            .any(|(id, offset)| end_of(id) > Some(offset))
}

/// Returns for each link of a replica the beginning of its master's replication id, and the offset that is applied.
fn positions(replica: &Info) -> Vec<(&str, usize)> {
    if let Some(ids) = replica.get("master_lineage") {
        // Coterie lists the ids in the order of its links. Those of a master's own masters follow, without a link.
        let offsets = (0..).map_while(|index| {
            let mut fields = replica.get(&format!("source{index}"))?.split(',');
            fields
                .find_map(|it| it.strip_prefix("offset="))?
                .parse()
                .ok()
        });
        return ids.split_whitespace().zip(offsets).collect();
    }
    let id = replica.get("master_replid");
    Vec::from_iter(id.map(|id| (id, replica.number("slave_repl_offset"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_link_is_measured_against_its_own_master() {
        let masters = [("bbbb", 100), ("aaaa", 500)]
            .map(|(id, end)| Info::read(&format!("master_replid:{id}\nmaster_repl_offset:{end}")));
        let lags =
            |fields: &str| is_behind(&Info::read(&format!("role:slave\n{fields}")), &masters);
        let links = "master_lineage:aa bb\nsource0:offset=900\nsource1:offset";
        assert!(lags(&format!("{links}=99")));
        assert!(!lags(&format!("{links}=100")));
        assert!(!lags(&format!("{links}=99\nmaster_link_stopped:1")));
        assert!(lags("master_replid:aaaa\nslave_repl_offset:499"));
        assert!(!lags("master_replid:cccc\nslave_repl_offset:0"));
    }
}
