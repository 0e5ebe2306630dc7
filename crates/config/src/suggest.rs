//! The nearest known name to a misspelt one.

/// The candidate with the smallest edit distance to `name`, if it is near enough to be a likely typo.
pub(crate) fn nearest(name: &str, candidates: impl Iterator<Item = String>) -> Option<String> {
    const LONGEST: usize = 64;
    if name.len() > LONGEST {
        return None;
    }
    let tolerance = (name.len() / 3).clamp(1, 4);
    candidates
        .map(|candidate| (distance(name, &candidate), candidate))
        .filter(|(distance, _)| *distance <= tolerance)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// The edit distance of two names without regard to case, `_` counting as `-`: insertions, deletions, substitutions
/// and swaps of neighbours (optimal string alignment).
fn distance(left: &str, right: &str) -> usize {
    let fold = |text: &str| text.to_ascii_lowercase().replace('_', "-");
    strsim::osa_distance(&fold(left), &fold(right))
}

#[cfg(test)]
mod tests {
    use super::{distance, nearest};

    #[test]
    fn counts_edits() {
        assert_eq!(distance("port", "port"), 0);
        assert_eq!(distance("prot", "port"), 1);
        assert_eq!(distance("max_memory", "maxmemory"), 1);
        assert_eq!(distance("", "abc"), 3);
    }

    #[test]
    fn suggests_only_what_is_near() {
        let known = || {
            ["port", "timeout", "maxmemory"]
                .map(str::to_owned)
                .into_iter()
        };
        assert_eq!(nearest("prot", known()).as_deref(), Some("port"));
        assert_eq!(nearest("max-memory", known()).as_deref(), Some("maxmemory"));
        assert_eq!(nearest("replicaof", known()), None);
        assert_eq!(nearest(&"x".repeat(1000), known()), None);
    }
}
