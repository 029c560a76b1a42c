//! The names of files that are made from another file in their folder: conflict copies, and the backups, swap files and temporary
//! files of editors. Their content may differ from their source's, so only the name tells where they come from. Other copies and
//! renames are named by their writer, in `Edit.sources`.

/// Of the sources that one write may name, and of its lookalikes.
pub const MAX_NAMED_SOURCES: usize = 64;
/// The name of each conflict copy has this.
pub const CONFLICT_MARK: &str = ".conflict-";
/// Of a name on a disk. A conflict copy shortens the stem to stay within it.
pub const MAX_NAME_BYTES: usize = 255;
/// What follows [`CONFLICT_MARK`], with `0` for each decimal or hexadecimal digit.
const CONFLICT_ID: &[u8] = b"00000000T000000Z-0000";
const FRAGMENT_SUFFIX: &str = ".partial";
const MAX_SUFFIX_CUTS: usize = 12;

/// A conflict copy's key before and after its last mark and id.
pub fn split_conflict_key(key: &str) -> Option<(&str, &str)> {
    let (stem, rest) = key.rsplit_once(CONFLICT_MARK)?;
    let (id, extension) = rest.split_at_checked(CONFLICT_ID.len())?;
    let fits = |(byte, form): (u8, &u8)| if *form == b'0' { byte.is_ascii_hexdigit() } else { byte == *form };
    (id.bytes().zip(CONFLICT_ID).all(fits) && !extension.contains('/')).then_some((stem, extension))
}

/// The keys of which this one is a conflict copy or a fragment, the nearest first. Authorization depends on the result, so a
/// change needs a feature level.
pub fn conflict_sources(key: &str) -> Vec<String> {
    let mut sources: Vec<String> = Vec::new();
    while let Some((stem, extension)) = split_conflict_key(sources.last().map_or(key, String::as_str)) {
        let source = format!("{stem}{extension}");
        let whole = source.strip_suffix(FRAGMENT_SUFFIX).map(str::to_owned);
        sources.push(source);
        sources.extend(whole);
    }
    sources
}

/// The key of which this one is surely a backup, by `sed`, `patch` or an editor. A Deny follows this and not the wider
/// [`backup_sources`], since no tag or flag could undo a wrong guess. A change needs a feature level.
pub fn backup_original(key: &str) -> Option<&str> {
    [".bak", ".orig", "~"].iter().find_map(|suffix| key.strip_suffix(suffix)).filter(|key| !key.is_empty())
}

/// The keys from which an editor would make this one, as `a.txt` for `a.txt.bak`, `.a.txt.swp`, `#a.txt#` and `a (2).txt`.
pub fn backup_sources(key: &str) -> Vec<String> {
    let (folder, name) = key.split_at(key.rfind('/').map_or(0, |slash| slash + 1));
    let mut sources: Vec<String> = without_number(name).into_iter().collect();
    for name in std::iter::once(name).chain(name.strip_prefix(['.', '#', '~', '_'])) {
        let cuts = name.rmatch_indices(is_separator).map(|(at, _)| &name[..at]).take(MAX_SUFFIX_CUTS);
        sources.extend(std::iter::once(name).chain(cuts).map(str::to_owned));
    }
    sources.retain(|source| !source.is_empty() && source != name);
    sources.iter().map(|source| format!("{folder}{source}")).collect()
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric()
}

fn without_number(name: &str) -> Option<String> {
    let (stem, rest) = name.rsplit_once(" (")?;
    let (number, extension) = rest.split_once(')')?;
    number.parse::<u32>().is_ok().then(|| format!("{stem}{extension}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_copy_names_its_sources() {
        let mark = ".conflict-20261226T143005Z-9f3c";
        assert_eq!(conflict_sources(&format!("d/a{mark}.txt")), ["d/a.txt"]);
        assert_eq!(conflict_sources(&format!("a.txt{mark}.partial")), ["a.txt.partial", "a.txt"]);
        assert_eq!(conflict_sources(&format!("a{mark}{mark}")), [format!("a{mark}"), "a".to_owned()]);
        for other in ["a.conflict-notes.txt", "a.conflict-üüüüüüüüüüüü", &format!("d{mark}/a")] {
            assert!(conflict_sources(other).is_empty(), "{other}");
        }
    }

    #[test]
    fn the_files_of_editors_name_their_source() {
        for name in
            ["a.txt~", "a.txt.bak", "a.txt.~1~", ".a.txt.swp", "#a.txt#", "a.txt___jb_tmp___", "a (2).txt"]
        {
            assert!(backup_sources(&format!("d/{name}")).contains(&"d/a.txt".to_owned()), "{name}");
        }
        assert!(backup_sources("d.e/page10").is_empty() && backup_sources("d.e/").is_empty());
    }
}
