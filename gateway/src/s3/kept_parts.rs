//! What is remembered of the parts of an object, so that clients can read it part by part and check each of them. It is kept
//! with the file, like its checksum: the sizes as in `5242880*12,1048576`, and the checksums one behind the other. If there is
//! too much of it, it is left out.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dfs_client::v1::{Checksum, FileInfo, PartInfo};
use dfs_types::limits::MAX_PARTS;
use s3_protocol::stored_headers::{MAX_PART_LIST_BYTES, PART_SIZES as SIZES, part_sizes};

use crate::content::checksums::{OfObject, common_kind};

const CHECKSUMS: &str = ":part-checksums";
/// Both names under which it is kept.
pub const NAMES: [&str; 2] = [SIZES, CHECKSUMS];
/// Of each of the two.
pub const MAX_KEPT_BYTES: usize = MAX_PART_LIST_BYTES;

#[derive(Clone, PartialEq, Debug)]
pub struct KeptPart {
    pub offset: u64,
    pub size: u64,
    pub checksum: Option<Checksum>,
}

/// Names and values to keep with an object that these parts make.
pub fn keep(parts: &[PartInfo]) -> Vec<(String, String)> {
    let common = common_kind(parts).is_some();
    // Nobody can ask for the bytes of an empty part. Only the last one can be empty.
    let parts: Vec<&PartInfo> = parts.iter().filter(|part| part.size > 0).collect();
    let sizes = part_sizes(&parts.iter().map(|part| part.size).collect::<Vec<_>>());
    let known = parts.iter().filter_map(|part| part.checksum.as_ref().filter(|_| common));
    let values: Vec<u8> = known.flat_map(|checksum| checksum.value.to_vec()).collect();
    let checksums = STANDARD.encode(values);
    let kept = [(SIZES, sizes), (CHECKSUMS, checksums)];
    let fits = |value: &str| !value.is_empty() && value.len() <= MAX_KEPT_BYTES;
    kept.into_iter().filter(|(_, value)| fits(value)).map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The parts of a file, in their order. None if they are not known, as those of a file that did not come in parts. A user can
/// have written anything into the metadata.
pub fn of(info: &FileInfo) -> Option<Vec<KeptPart>> {
    let (mut parts, mut offset) = (Vec::new(), 0u64);
    for run in info.user_metadata.get(SIZES)?.split(',') {
        let (size, count) = run.split_once('*').unwrap_or((run, "1"));
        let (size, count): (u64, u32) = (size.parse().ok()?, count.parse().ok()?);
        if size == 0 || parts.len() + count as usize > MAX_PARTS as usize {
            return None;
        }
        for _ in 0..count {
            parts.push(KeptPart { offset, size, checksum: None });
            offset = offset.checked_add(size)?;
        }
    }
    if offset != info.size {
        return None;
    }
    let values = info.user_metadata.get(CHECKSUMS).and_then(|text| STANDARD.decode(text).ok());
    if let (Some(whole), Some(values)) = (OfObject::of_file(info), values.map(Bytes::from)) {
        let bytes = values.len() / parts.len().max(1);
        if bytes > 0 && bytes * parts.len() == values.len() {
            for (number, part) in parts.iter_mut().enumerate() {
                let value = values.slice(number * bytes..(number + 1) * bytes);
                part.checksum = Some(Checksum { kind: whole.kind.into(), value });
            }
        }
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_client::v1::checksum::Kind;

    fn part(size: u64, checksum: Option<u8>) -> PartInfo {
        let checksum =
            checksum.map(|byte| Checksum { kind: Kind::Crc32.into(), value: vec![byte; 4].into() });
        PartInfo { size, checksum, ..Default::default() }
    }

    fn file(size: u64, kept: impl IntoIterator<Item = (String, String)>) -> FileInfo {
        let whole = (":checksum-crc32".to_owned(), "AAAAAA==-3".to_owned());
        let user_metadata = kept.into_iter().chain([whole]).collect();
        FileInfo { size, user_metadata, ..Default::default() }
    }

    #[test]
    fn parts_are_found_again() {
        let parts = [part(5, Some(1)), part(5, Some(2)), part(3, Some(3))];
        let kept = keep(&parts);
        assert_eq!(kept[0], (SIZES.to_owned(), "5*2,3".to_owned()));
        let found = of(&file(13, kept)).unwrap();
        let places: Vec<_> = found.iter().map(|part| (part.offset, part.size)).collect();
        assert_eq!(places, [(0, 5), (5, 5), (10, 3)]);
        assert_eq!(found[2].checksum, parts[2].checksum);

        let plain = keep(&[part(5, Some(1)), part(5, None)]);
        assert_eq!(of(&file(10, plain)).unwrap()[0].checksum, None);

        // The whole object came instead of an empty last part.
        let with_empty = keep(&[part(5, Some(1)), part(0, Some(2))]);
        assert_eq!(of(&file(5, with_empty)).unwrap().len(), 1);
    }

    #[test]
    fn what_is_too_long_is_left_out() {
        let even: Vec<_> = (0..10_000).map(|_| part(7, Some(1))).collect();
        let kept = keep(&even);
        assert_eq!(kept, [(SIZES.to_owned(), "7*10000".to_owned())]);
        assert_eq!(of(&file(70_000, kept)).unwrap().len(), 10_000);
        let uneven: Vec<_> = (0..10_000).map(|size| part(size, None)).collect();
        assert!(keep(&uneven).is_empty());
    }

    #[test]
    fn sizes_that_somebody_invented_are_not_believed() {
        let with = |sizes: &str| of(&file(10, [(SIZES.to_owned(), sizes.to_owned())]));
        assert_eq!(with("5*2").unwrap().len(), 2);
        let huge = u64::MAX.to_string();
        for bad in ["", "5", "5*3", "10,0", "0*4000000000", "1*4,x", "-1", &format!("{huge},11"), "5*2*1"] {
            assert_eq!(with(bad), None, "{bad}");
        }
        assert_eq!(of(&FileInfo::default()), None);
    }
}
