//! The chunks of a commit: which old ones it keeps, and where it cuts the rest. Pure.

use dfs_types::limits::chunk_bytes_at;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Piece {
    pub offset: u64,
    pub size: u64,
    /// The index of the old chunk that has these bytes. None: they are sent.
    pub kept: Option<usize>,
}

/// Cuts a file of `size` bytes, whose first `inherited` bytes are those of the chunks `old`, except where `is_written`.
///
/// A short end merges with the chunks before it while they are no larger. So appends cost each byte a logarithmic number of
/// uploads, and leave a logarithmic number of short chunks.
pub(crate) fn cut(
    old: &[u64],
    inherited: u64,
    size: u64,
    is_written: impl Fn(u64, u64) -> bool,
) -> Vec<Piece> {
    let (mut pieces, mut offset) = (Vec::new(), 0);
    for (index, &length) in old.iter().enumerate() {
        if offset + length > inherited {
            break;
        }
        let kept = (!is_written(offset, offset + length)).then_some(index);
        pieces.push(Piece { offset, size: length, kept });
        offset += length;
    }
    while offset < size
        && let Some(last) = pieces.last().copied()
        && last.size <= size - offset
        && size - last.offset <= chunk_bytes_at(last.offset)
    {
        offset = last.offset;
        pieces.pop();
    }
    while offset < size {
        let length = chunk_bytes_at(offset).min(size - offset);
        pieces.push(Piece { offset, size: length, kept: None });
        offset += length;
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: u64 = chunk_bytes_at(0);

    fn sent(pieces: &[Piece]) -> u64 {
        pieces.iter().filter(|piece| piece.kept.is_none()).map(|piece| piece.size).sum()
    }

    #[test]
    fn an_edit_sends_only_its_chunk() {
        let size = 64 * USUAL;
        let pieces = cut(&[USUAL; 64], size, size, |start, end| (start..end).contains(&(5 * USUAL + 7)));
        assert_eq!((pieces.len(), sent(&pieces), pieces[5].kept), (64, USUAL, None));
    }

    #[test]
    fn a_truncation_sends_only_the_cut_chunk() {
        assert_eq!(sent(&cut(&[USUAL; 4], USUAL + 9, USUAL + 9, |_, _| false)), 9);
        assert_eq!(sent(&cut(&[USUAL; 4], USUAL, USUAL, |_, _| false)), 0);
    }

    #[test]
    fn appends_send_little_and_leave_few_chunks() {
        let (mut old, mut size, mut total) = (Vec::new(), 0, 0);
        for _ in 0..4096 {
            let pieces = cut(&old, size, size + 4096, |_, _| false);
            (size, total) = (size + 4096, total + sent(&pieces));
            old = pieces.iter().map(|piece| piece.size).collect();
            assert!(old.len() <= 14 && old.iter().sum::<u64>() == size, "{old:?}");
        }
        assert!(total <= 7 * size, "{total} bytes for {size}");
    }
}
