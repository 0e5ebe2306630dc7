//! The doctor's checks of backups: their age, and the write-ahead log that a node retains for the next one.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use super::resources::is_near;
use super::text::size;

/// This suits daily backups. Other schedules exist, so an older backup is only noted.
const OLD_AFTER_HOURS: usize = 26;

pub fn age(facts: &Facts) -> Option<Finding> {
    let last: usize = facts.server.get("backup_last_success_time")?.parse().ok()?;
    let now = facts.server.number("server_time_usec") / 1_000_000;
    let (hours, problem) = match last {
        0 => (
            facts.server.number("uptime_in_seconds") / 3600,
            "No backup was ever recorded, although a node has run for",
        ),
        last => (
            now.saturating_sub(last) / 3600,
            "There has been no good backup for",
        ),
    };
    (hours >= OLD_AFTER_HOURS).then(|| {
        Note.of(
            "backup",
            format!("{problem} {hours} hours."),
            "Replicas do not protect against a mistake such as FLUSHALL. Run coterie-ctl backup on a schedule.",
        )
    })
}

pub fn log(name: &str, facts: &Facts) -> Option<Finding> {
    let [used, limit] = ["backup_log_bytes", "backup_log_limit"].map(|it| facts.server.number(it));
    is_near(used, limit).then(|| {
        let [used, limit] = [used, limit].map(|it| size(it as u64));
        Warning.of(
            "backup-log",
            format!("{name} has written {used} since the last backup, and retains only {limit} for restores to a time \
                 in between."),
            "Back up now. Then back up more often, or raise backup-log-size.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::info::Info;

    fn facts(fields: &str) -> Facts {
        let server = Info::read(&fields.replace(' ', "\r\n"));
        Facts {
            server,
            ..Facts::default()
        }
    }

    #[test]
    fn a_backup_is_missed_after_a_day() {
        let now = "server_time_usec:1000000000000";
        for (fields, is_missed) in [
            ("backup_last_success_time:0 uptime_in_seconds:90000", false),
            ("backup_last_success_time:0 uptime_in_seconds:100000", true),
            (
                "backup_last_success_time:910000 uptime_in_seconds:100000",
                false,
            ),
            ("backup_last_success_time:900000 uptime_in_seconds:1", true),
            // An earlier version does not tell.
            ("uptime_in_seconds:100000", false),
        ] {
            assert_eq!(
                age(&facts(&format!("{now} {fields}"))).is_some(),
                is_missed,
                "{fields}"
            );
        }
    }
}
