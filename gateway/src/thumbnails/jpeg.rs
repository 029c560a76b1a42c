//! JPEG, with the decoder of the crate `image` but without its wrapper, which only decodes at full size. A reduced IDCT gives
//! the grid's thumbnail of a photo from a 64th of its pixels.

use image::metadata::Orientation;
use image::{DynamicImage, GrayImage, RgbImage};
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;
use zune_jpeg::{JpegDecoder, JpegScale};

use super::decode::{Cost, Decoded};
use super::render::MAX_ICC_PROFILE_BYTES;
use super::{Refusal, Size};

/// Each scan of a progressive JPEG is a pass over the whole image. Encoders write about ten.
const MAX_JPEG_SCANS: usize = 40;
/// Smallest first.
const SCALES: [JpegScale; 4] =
    [JpegScale::Eighth, JpegScale::Quarter, JpegScale::ThreeEighths, JpegScale::Half];

pub fn cost(start: &[u8], size: Size) -> Result<Cost, Refusal> {
    let mut decoder = open(start, size)?;
    let area = |(width, height): (usize, usize)| width as u64 * height as u64;
    let pixels = decoder.dimensions().map(area).ok_or(Refusal::Damaged)?;
    let output = decoder.output_dimensions().map(area).ok_or(Refusal::Damaged)?;
    let components = u64::from(decoder.info().ok_or(Refusal::Damaged)?.components);
    // RGB, and in a reduced decode 16-bit planes of the same size.
    let is_reduced = decoder.options().jpeg_get_scale().is_some();
    let mut bytes = output * if is_reduced { 3 + 2 * components } else { 3 };
    if decoder.buffers_all_coefficients() != Some(false) {
        let planes = decoder.raw_output().layout();
        let samples: u64 = planes
            .map_or(pixels * components, |planes| planes.iter().map(|plane| plane.byte_size as u64).sum());
        // Sixteen bits for each, and a mask.
        bytes += samples * 2 + samples / 8;
    }
    Ok(Cost { pixels, bytes: Some(bytes) })
}

pub fn decode(content: &[u8], size: Size) -> Result<Decoded, Refusal> {
    let mut decoder = open(content, size)?;
    let orientation = decoder.exif().and_then(|exif| Orientation::from_exif_chunk(exif));
    let icc_profile = decoder.icc_profile();
    let (width, height) = decoder.output_dimensions().ok_or(Refusal::Damaged)?;
    let samples = decoder.decode().map_err(|_| Refusal::Damaged)?;
    let image = if samples.len() == width * height {
        GrayImage::from_raw(width as u32, height as u32, samples).map(DynamicImage::ImageLuma8)
    } else {
        RgbImage::from_raw(width as u32, height as u32, samples).map(DynamicImage::ImageRgb8)
    };
    let orientation = orientation.unwrap_or(Orientation::NoTransforms);
    Ok(Decoded { image: image.ok_or(Refusal::Damaged)?, orientation, icc_profile })
}

/// Reads the headers, and chooses the smallest scale that nearly fills the thumbnail.
fn open(content: &[u8], size: Size) -> Result<JpegDecoder<ZCursor<&[u8]>>, Refusal> {
    let options = DecoderOptions::default()
        .set_strict_mode(false)
        .set_max_width(usize::from(u16::MAX))
        .set_max_height(usize::from(u16::MAX))
        .jpeg_set_max_scans(MAX_JPEG_SCANS)
        .jpeg_set_max_metadata_size(MAX_ICC_PROFILE_BYTES);
    let mut decoder = JpegDecoder::new_with_options(ZCursor::new(content), options);
    decoder.decode_headers().map_err(|_| Refusal::Damaged)?;
    // None if it is lossless, or declares its height only after its pixels.
    decoder.scaled_dimensions(JpegScale::Eighth).ok_or(Refusal::Damaged)?;
    let enough = size.edge() as usize * 7 / 8;
    let scale = SCALES.into_iter().find(|scale| {
        decoder.scaled_dimensions(*scale).is_some_and(|(width, height)| width.max(height) >= enough)
    });
    let is_gray = decoder.input_colorspace() == Some(ColorSpace::Luma);
    let colors = if is_gray { ColorSpace::Luma } else { ColorSpace::RGB };
    let options = decoder.options().jpeg_set_out_colorspace(colors).jpeg_set_scale(scale);
    decoder.set_options(options);
    Ok(decoder)
}
