//! The memory that a WebP file needs. Its decoder ignores limits: it allocates what a chunk claims to hold, decodes a lossy frame
//! before it compares its size with the image's, and builds as many Huffman tables as a lossless stream describes.

use super::Refusal;

/// The output, a frame before its conversion, and its transforms or alpha plane.
const STILL_BYTES_PER_PIXEL: u64 = 9;
/// The same with a canvas.
const ANIMATION_BYTES_PER_PIXEL: u64 = 15;
/// At worst, a few bytes of a lossless stream describe a table of several KiB.
const TABLE_BYTES_PER_LOSSLESS_BYTE: u64 = 1024;
const RIFF_HEADER_BYTES: usize = 12;
const FRAME_HEADER_BYTES: usize = 16;
const DECODED_KINDS: [&[u8]; 6] = [b"VP8 ", b"VP8L", b"ALPH", b"ICCP", b"EXIF", b"XMP "];

/// `width` and `height` are those of the image.
pub fn bytes_to_decode(content: &[u8], width: u32, height: u32) -> Result<u64, Refusal> {
    let (mut per_pixel, mut lossless_bytes) = (STILL_BYTES_PER_PIXEL, 0);
    let mut check = |kind: &[u8], payload: &[u8]| -> Result<(), Refusal> {
        match kind {
            b"VP8 " if !lossy_frame_fits(payload, width, height) => return Err(Refusal::Damaged),
            b"VP8L" | b"ALPH" => lossless_bytes = payload.len().max(lossless_bytes),
            _ => {}
        }
        Ok(())
    };
    each_chunk(content, RIFF_HEADER_BYTES, &mut |kind, payload| {
        if kind != b"ANMF" {
            return check(kind, payload);
        }
        per_pixel = ANIMATION_BYTES_PER_PIXEL;
        each_chunk_of_frame(payload, &mut check)
    })?;
    // The profile and EXIF data are copied out of the file.
    let fixed = content.len() as u64 + lossless_bytes as u64 * TABLE_BYTES_PER_LOSSLESS_BYTE;
    Ok(u64::from(width) * u64::from(height) * per_pixel + fixed)
}

/// Takes the kind and the payload of a chunk.
type ChunkVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Refusal> + 'a;

/// The chunks behind a header must fill their container exactly.
fn each_chunk(container: &[u8], header_bytes: usize, visit: &mut ChunkVisitor<'_>) -> Result<(), Refusal> {
    let mut rest = container.get(header_bytes..).ok_or(Refusal::Damaged)?;
    while !rest.is_empty() {
        let (head, body) = rest.split_first_chunk::<8>().ok_or(Refusal::Damaged)?;
        let length = u32::from_le_bytes([head[4], head[5], head[6], head[7]]) as usize;
        visit(&head[..4], body.get(..length).ok_or(Refusal::Damaged)?)?;
        rest = body.get(length.next_multiple_of(2)..).unwrap_or_default();
    }
    Ok(())
}

/// Refuses a frame in which the decoder would find other chunks. It reads a second header from the payload of the first chunk,
/// and decodes whatever follows an alpha plane as a lossy frame.
fn each_chunk_of_frame(frame: &[u8], visit: &mut ChunkVisitor<'_>) -> Result<(), Refusal> {
    let first_payload = frame.get(FRAME_HEADER_BYTES + 8..).unwrap_or_default();
    if DECODED_KINDS.iter().any(|kind| first_payload.starts_with(kind)) {
        return Err(Refusal::Damaged);
    }
    let mut is_alpha = false;
    each_chunk(frame, FRAME_HEADER_BYTES, &mut |kind, payload| {
        let follows_alpha = std::mem::replace(&mut is_alpha, kind == b"ALPH");
        if follows_alpha && kind != b"VP8 " { Err(Refusal::Damaged) } else { visit(kind, payload) }
    })
}

/// RFC 6386, section 9.1: fourteen bits of width and of height follow the frame tag and the start code.
fn lossy_frame_fits(frame: &[u8], width: u32, height: u32) -> bool {
    let edge = |low: u8, high: u8| u32::from(u16::from_le_bytes([low, high]) & 0x3fff);
    frame
        .first_chunk::<10>()
        .is_some_and(|head| edge(head[6], head[7]) <= width && edge(head[8], head[9]) <= height)
}
