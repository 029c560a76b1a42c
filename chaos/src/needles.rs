//! Finds secrets in files. Scenarios search whole disks, so all that they look for is found in one pass.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};

use crate::cluster::Cluster;

/// Byte strings to search for, all in one pass.
pub struct Needles {
    all: Vec<(String, Vec<u8>)>,
    /// Their places in `all`, by their first two bytes.
    starts: BTreeMap<[u8; 2], Vec<usize>>,
    first: [bool; 256],
}

impl Needles {
    pub fn new(all: Vec<(String, Vec<u8>)>) -> Self {
        let (mut starts, mut first) = (BTreeMap::<_, Vec<usize>>::new(), [false; 256]);
        for (place, (_, needle)) in all.iter().enumerate() {
            starts.entry([needle[0], needle[1]]).or_default().push(place);
            first[usize::from(needle[0])] = true;
        }
        Self { all, starts, first }
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|(name, _)| name.as_str())
    }

    pub fn found_in(&self, bytes: &[u8]) -> BTreeSet<&str> {
        let mut found = BTreeSet::new();
        for (at, pair) in bytes.windows(2).enumerate() {
            if !self.first[usize::from(pair[0])] {
                continue;
            }
            for place in self.starts.get(&[pair[0], pair[1]]).into_iter().flatten() {
                let (name, needle) = &self.all[*place];
                if bytes[at..].starts_with(needle) {
                    found.insert(name.as_str());
                }
            }
        }
        found
    }
}

/// What other users of the machine, or an administrator without keys, can see of the running servers. Fails if one of
/// them may write a core dump.
pub fn public_words(cluster: &Cluster) -> Result<Vec<(String, Vec<u8>)>> {
    let mut words = Vec::new();
    for process in cluster.processes()? {
        for name in ["environ", "cmdline"] {
            let path = format!("/proc/{}/{name}", process.pid);
            // Only root can read the environment of a process that forbids inspection.
            match std::fs::read(&path) {
                Ok(bytes) => words.push((format!("{name} of {}", process.id), bytes)),
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {}
                Err(error) => return Err(error).context(path),
            }
        }
        let limits = std::fs::read_to_string(format!("/proc/{}/limits", process.pid))?;
        let core = limits.lines().find(|line| line.starts_with("Max core file size")).unwrap_or("");
        let words: Vec<&str> = core.split_whitespace().collect();
        ensure!(words.get(4) == Some(&"0"), "{} may write a core: {core:?}", process.id);
    }
    ensure!(words.iter().any(|(place, _)| place.starts_with("cmdline")), "no command line was read");
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needles_are_found_wherever_they_are() {
        let named = |text: &str| (text.to_owned(), text.as_bytes().to_vec());
        let needles = Needles::new(vec![named("abc"), named("abd"), named("zz")]);
        assert!(needles.found_in(b"ab ac zab").is_empty());
        assert_eq!(needles.found_in(b"ababd.abc"), BTreeSet::from(["abc", "abd"]));
        assert_eq!(needles.found_in(b"..zzz"), BTreeSet::from(["zz"]));
        assert!(needles.found_in(b"").is_empty());
    }
}
