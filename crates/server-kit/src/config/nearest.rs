//! The name that was probably meant by one that does not exist.

use std::collections::BTreeSet;

/// The known name that takes the fewest edits to reach, if that is few enough to be what was meant.
pub fn nearest(key: &str, known: &BTreeSet<String>) -> Option<String> {
    within(key, known, (key.chars().count() / 2).max(2))
}

/// The nearest known name, if it takes at most `bound` edits.
pub fn within(key: &str, known: &BTreeSet<String>, bound: usize) -> Option<String> {
    known
        .iter()
        .map(|name| (strsim::levenshtein(key, name), name))
        .filter(|(distance, _)| *distance <= bound)
        .min()
        .map(|(_, name)| name.clone())
}
