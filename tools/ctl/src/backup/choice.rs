//! Chooses the generation that a restore reads.

use super::error::BackupError;
use super::generation::Generation;
use super::location::Location;
use super::report::Summary;
use super::times;

/// Returns the generation with a time or a number, or else the last.
pub fn choose(
    backup: &Location,
    until_ms: Option<u64>,
    number: Option<u32>,
) -> Result<Generation, BackupError> {
    let numbers = Generation::numbers(backup)?;
    let last = *numbers
        .last()
        .ok_or_else(|| BackupError::Empty(backup.path.clone()))?;
    let chosen = match (until_ms, number) {
        (Some(until_ms), _) => best_with(backup, &numbers, until_ms)?,
        (None, Some(number)) if numbers.contains(&number) => {
            return Generation::open(backup, number);
        }
        (None, Some(number)) => return Err(BackupError::NoGeneration(number)),
        (None, None) => {
            let last = Generation::open(backup, last)?;
            check_unshared(backup, &last)?;
            last
        }
    };
    if let Some(other) = largest_of_other_clusters(backup, &numbers, &chosen) {
        let doubt = BackupError::OtherCluster {
            chosen: chosen.number(),
            keys: chosen.keys(),
            other: other.number(),
            other_keys: other.keys(),
        };
        // A schedule also backs up the empty replacement of a lost cluster. One that was restored has had most of its keys.
        if until_ms.is_none() && other.keys() > 0 && chosen.most_keys() <= other.keys() / 2 {
            return Err(doubt);
        }
        eprintln!("Note that {doubt}.");
    }
    Ok(chosen)
}

/// Fails if a generation follows one of another cluster, although its own cluster was there before that one.
pub fn check_unshared(backup: &Location, generation: &Generation) -> Result<(), BackupError> {
    let numbers = Generation::numbers(backup)?;
    let earlier = numbers.iter().rev().filter(|it| **it < generation.number());
    let mut earlier = earlier.filter_map(|number| Generation::open(backup, *number).ok());
    let is_own = |it: Generation| it.manifest.cluster == generation.manifest.cluster;
    match earlier.next() {
        Some(other) if other.is_of_other_cluster(generation) && earlier.any(is_own) => {
            Err(BackupError::Shared {
                own: generation.number(),
                other: other.number(),
            })
        }
        _ => Ok(()),
    }
}

/// Returns the one with the most keys among the last readable generations of the clusters before the chosen one's.
fn largest_of_other_clusters(
    backup: &Location,
    numbers: &[u32],
    chosen: &Generation,
) -> Option<Generation> {
    let (mut others, mut before) = (Vec::new(), chosen.needs());
    for &number in numbers.iter().rev() {
        // A generation needs only those of its own cluster, so these are skipped.
        if number < before
            && let Ok(generation) = Generation::open(backup, number)
        {
            before = generation.needs();
            if others
                .iter()
                .chain([chosen])
                .all(|it| generation.is_of_other_cluster(it))
            {
                others.push(generation);
            }
        }
    }
    others.into_iter().max_by_key(Generation::keys)
}

/// Returns the first generation that has a time and has heard all replicas: it needs the fewest files. Without such a one,
/// the last that has the time has the most writes.
fn best_with(backup: &Location, numbers: &[u32], time_ms: u64) -> Result<Generation, BackupError> {
    let (mut ranges, mut damage, mut lacking) = (Vec::new(), None, None);
    for number in numbers {
        let mut opened = Generation::open(backup, *number);
        if let Ok(generation) = &mut opened
            && time_ms < *generation.times().start()
            && numbers.contains(&number.wrapping_sub(1))
        {
            generation.use_bridges();
        }
        match opened {
            Ok(generation) if !generation.times().contains(&time_ms) => {
                ranges.push(generation.times())
            }
            Ok(generation) if Summary::of(&generation).unheard == 0 => return Ok(generation),
            Ok(generation) => lacking = Some(generation),
            // Later ones with that time need this one.
            Err(_) if lacking.is_some() => break,
            Err(error) => damage = Some(error),
        }
    }
    lacking.ok_or_else(|| {
        damage.unwrap_or_else(|| BackupError::OutOfRange {
            asked: times::show(time_ms),
            ranges: times::show_ranges(ranges.into_iter()),
        })
    })
}
