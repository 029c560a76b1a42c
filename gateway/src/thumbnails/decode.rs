//! From a file to pixels. A failed allocation ends the process and decoders do not bound theirs, so the memory is computed from
//! the headers before any pixel is decoded. Of an animation only the first frame is read.

use std::io::Cursor;

use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits};

use super::{MAX_THUMBNAIL_JOB_BYTES, MAX_THUMBNAIL_PIXELS, Refusal, Size, jpeg, webp};

/// For a decoder's tables, rows, and the compressed text and profile of a PNG.
const DECODER_BYTES: u64 = 4 << 20;
/// All that comes before the first frame. The decoder keeps its metadata, and the profile is copied once more.
const GIF_HEADER_BYTES: usize = DECODER_BYTES as usize / 4;
/// For each pixel of the thumbnail, while it is scaled, rotated and encoded.
const RENDER_BYTES_PER_PIXEL: u64 = 8;

pub struct Decoded {
    pub image: DynamicImage,
    pub orientation: Orientation,
    pub icc_profile: Option<Vec<u8>>,
}

/// What the headers of an image say.
pub struct Cost {
    pub pixels: u64,
    /// The decoder's buffers and its output. None: only the whole file tells.
    pub bytes: Option<u64>,
}

/// The memory to reserve for the thumbnail of a file of `length` bytes that begins with `start`.
pub fn budget(start: &[u8], length: u64, size: Size) -> Result<u64, Refusal> {
    let is_whole = start.len() as u64 == length;
    let cost = match format(start)? {
        ImageFormat::Jpeg => jpeg::cost(start, size),
        ImageFormat::Gif => cost(&start[..start.len().min(GIF_HEADER_BYTES)], ImageFormat::Gif, is_whole),
        format => cost(start, format, is_whole),
    };
    let Cost { pixels, bytes } = match cost {
        // Metadata can make the headers longer than `start`.
        Err(Refusal::Damaged) if !is_whole => return Ok(MAX_THUMBNAIL_JOB_BYTES),
        cost => cost?,
    };
    if pixels > MAX_THUMBNAIL_PIXELS {
        return Err(Refusal::TooLarge);
    }
    let Some(bytes) = bytes else { return Ok(MAX_THUMBNAIL_JOB_BYTES) };
    let rendering = pixels.min(u64::from(size.edge()).pow(2)) * RENDER_BYTES_PER_PIXEL;
    let total = bytes.saturating_add(length + DECODER_BYTES + rendering);
    if total > MAX_THUMBNAIL_JOB_BYTES { Err(Refusal::TooLarge) } else { Ok(total) }
}

/// Decodes a whole file, if that needs no more memory than is `reserved`. A JPEG may come smaller than it is stored.
pub fn decode(content: &[u8], size: Size, reserved: u64) -> Result<Decoded, Refusal> {
    if budget(content, content.len() as u64, size)? > reserved {
        return Err(Refusal::TooLarge);
    }
    let mut decoder = match format(content)? {
        ImageFormat::Jpeg => return jpeg::decode(content, size),
        format => open(content, format)?,
    };
    // The first frame of a GIF can claim to be larger than the image.
    decoder.set_limits(allocating(decoder.total_bytes()))?;
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let icc_profile = decoder.icc_profile().ok().flatten();
    Ok(Decoded { image: DynamicImage::from_decoder(decoder)?, orientation, icc_profile })
}

fn format(start: &[u8]) -> Result<ImageFormat, Refusal> {
    match image::guess_format(start) {
        Ok(format @ (ImageFormat::Jpeg | ImageFormat::Png | ImageFormat::WebP | ImageFormat::Gif)) => {
            Ok(format)
        }
        _ => Err(Refusal::UnknownFormat),
    }
}

fn cost(start: &[u8], format: ImageFormat, is_whole: bool) -> Result<Cost, Refusal> {
    let decoder = open(start, format)?;
    let (width, height) = decoder.dimensions();
    let bytes = match format {
        ImageFormat::WebP if is_whole => Some(webp::bytes_to_decode(start, width, height)?),
        ImageFormat::WebP => None,
        // The image, and a frame that covers only a part of it.
        ImageFormat::Gif => Some(decoder.total_bytes().saturating_mul(2)),
        // The image, and a few rows that are being unfiltered.
        _ => Some(decoder.total_bytes().saturating_add(u64::from(width) * 64)),
    };
    Ok(Cost { pixels: u64::from(width) * u64::from(height), bytes })
}

fn open(content: &[u8], format: ImageFormat) -> Result<impl ImageDecoder + '_, Refusal> {
    let mut reader = ImageReader::with_format(Cursor::new(content), format);
    reader.limits(allocating(DECODER_BYTES));
    Ok(reader.into_decoder()?)
}

fn allocating(bytes: u64) -> Limits {
    let mut limits = Limits::no_limits();
    limits.max_alloc = Some(bytes);
    limits
}

impl From<ImageError> for Refusal {
    fn from(error: ImageError) -> Self {
        if matches!(error, ImageError::Limits(_)) { Self::TooLarge } else { Self::Damaged }
    }
}
