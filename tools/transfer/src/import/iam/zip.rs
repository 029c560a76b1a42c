//! Reads small files of a ZIP archive in memory: stored or deflated, without ZIP64 and encryption.

use std::io::Read as _;

use zeroize::Zeroizing;

const END_OF_DIRECTORY: &[u8] = b"PK\x05\x06";

/// The file whose path ends with this name. None: it is missing or damaged. A file of more than `max_bytes` is cut off one byte
/// behind that limit, and not checked.
pub(super) fn file(archive: &[u8], name: &str, max_bytes: usize) -> Option<Zeroizing<Vec<u8>>> {
    let number = |at: usize, bytes: usize| number(archive, at, bytes);
    let end = end_of_directory(archive)?;
    let mut entry = number(end + 16, 4)?;
    for _ in 0..number(end + 10, 2)? {
        let path_bytes = number(entry + 28, 2)?;
        let path = archive.get(entry + 46..)?.get(..path_bytes)?;
        if path.rsplit(|byte| *byte == b'/').next() != Some(name.as_bytes()) {
            entry += 46 + path_bytes + number(entry + 30, 2)? + number(entry + 32, 2)?;
            continue;
        }
        // MinIO streams the archive, so only the directory has sizes and checksums.
        let header = number(entry + 42, 4)?;
        let start = header + 30 + number(header + 26, 2)? + number(header + 28, 2)?;
        let stored = archive.get(start..)?.get(..number(entry + 20, 4)?)?;
        let size = number(entry + 24, 4)?.min(max_bytes + 1);
        let mut content = Zeroizing::new(vec![0; size]);
        match number(entry + 10, 2)? {
            0 => std::io::Cursor::new(stored).read_exact(&mut content).ok()?,
            8 => flate2::read::DeflateDecoder::new(stored).read_exact(&mut content).ok()?,
            _ => return None,
        }
        let mut checksum = flate2::Crc::new();
        checksum.update(&content);
        return (size > max_bytes || checksum.sum() as usize == number(entry + 16, 4)?).then_some(content);
    }
    None
}

/// The date and time of the first file, as MS-DOS packs them. A later time is a larger number.
pub(super) fn time(archive: &[u8]) -> Option<usize> {
    number(archive, number(archive, end_of_directory(archive)? + 16, 4)? + 12, 4)
}

fn end_of_directory(archive: &[u8]) -> Option<usize> {
    archive.windows(END_OF_DIRECTORY.len()).rposition(|bytes| bytes == END_OF_DIRECTORY)
}

fn number(archive: &[u8], at: usize, bytes: usize) -> Option<usize> {
    let field = archive.get(at..at.checked_add(bytes)?)?;
    Some(field.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
}
