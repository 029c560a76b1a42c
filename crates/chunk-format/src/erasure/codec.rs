//! Reed-Solomon over GF(2^8), and the only place that names the library which computes it. The format is the formula in
//! docs/reference/formats.md: `tests/oracle.rs` and the self-test hold the library to it.
//!
//! The library takes any matrix, is pure Rust, and picks SIMD kernels for the CPU. It is young and those kernels are unsafe
//! code, so its version is pinned and every result is checked against an id. ISA-L gives the same bytes but needs nasm and
//! autotools. The crates reed-solomon-erasure and reed-solomon-simd each have a code of their own, which would tie the stored
//! bytes to one crate.

use dfs_types::limits::FRAME_BYTES;
use rusty_erasure::Matrix;

use super::ErasureCode;

pub(super) static ZEROS: [u8; FRAME_BYTES] = [0; FRAME_BYTES];

/// Computes the shards `targets` from the shards `sources`, each given with its index. Encoding is the case in which the
/// sources are the data shards. A source that is shorter than the targets continues with zeros.
///
/// # Panics
/// Unless there are k different sources, all indices are those of the code, and the targets are equally long.
pub(super) fn reconstruct(code: ErasureCode, sources: &[(usize, &[u8])], targets: &mut [(usize, &mut [u8])]) {
    let wanted: Vec<usize> = targets.iter().map(|(index, _)| *index).collect();
    let present: Vec<usize> = sources.iter().map(|(index, _)| *index).collect();
    prepare(code, &present, &wanted)(sources, targets);
}

/// Shards, or the same rows of them, each with its index.
type Sources<'a> = [(usize, &'a [u8])];
type Targets<'a> = [(usize, &'a mut [u8])];

/// [`reconstruct`] for several calls whose sources and targets have these indices.
pub(super) fn prepare(
    code: ErasureCode,
    source_indices: &[usize],
    wanted: &[usize],
) -> impl Fn(&Sources<'_>, &mut Targets<'_>) + use<> {
    let coder = Matrix::cauchy(code.data_shards(), code.parity_shards())
        .and_then(rusty_erasure::coder)
        .expect("every code fits into GF(2^8)");
    let present: Vec<bool> = (0..code.shards()).map(|index| source_indices.contains(&index)).collect();
    let plan = coder.decode_plan(&present, wanted).expect("any k rows of a Cauchy code are independent");

    move |sources: &Sources<'_>, targets: &mut Targets<'_>| {
        // The library wants slices of one length, so each step ends where the next source does.
        let length = targets.first().map_or(0, |(_, bytes)| bytes.len());
        let mut inputs = vec![None; code.shards()];
        let mut start = 0;
        while start < length {
            let ends = sources.iter().map(|(_, bytes)| bytes.len()).filter(|end| *end > start);
            let end = ends.fold(length.min(start + ZEROS.len()), usize::min);
            for (index, bytes) in sources {
                inputs[*index] = Some(bytes.get(start..end).unwrap_or(&ZEROS[..end - start]));
            }
            let mut outputs: Vec<&mut [u8]> =
                targets.iter_mut().map(|(_, bytes)| &mut bytes[start..end]).collect();
            coder.recover_with(&plan, &inputs, &mut outputs).expect("the slices are those of the plan");
            start = end;
        }
    }
}
