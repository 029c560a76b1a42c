//! From pixels to a thumbnail. It is always encoded anew, so it has nothing of the file but pixels and a color profile: no GPS
//! position, and nothing that a browser could run.

use bytes::Bytes;
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::{DynamicImage, ImageEncoder};

use super::decode::{self, Decoded};
use super::{Refusal, Size};

/// Phones write profiles below 1 KiB. A longer one would outweigh the thumbnail.
pub const MAX_ICC_PROFILE_BYTES: usize = 8 * 1024;
const JPEG_QUALITY: u8 = 80;

#[derive(Clone, Debug)]
pub struct Thumbnail {
    pub content_type: &'static str,
    pub bytes: Bytes,
}

/// Needs no more memory than is `reserved`. A small image is not enlarged.
pub fn thumbnail(content: &[u8], size: Size, reserved: u64) -> Result<Thumbnail, Refusal> {
    let Decoded { mut image, orientation, icc_profile } = decode::decode(content, size, reserved)?;
    if image.width().max(image.height()) > size.edge() {
        image = image.thumbnail(size.edge(), size.edge());
    }
    image.apply_orientation(orientation);
    let is_for_rgb = |profile: &[u8]| profile.get(16..20).is_some_and(|space| space == b"RGB ");
    let icc_profile =
        icc_profile.filter(|profile| profile.len() <= MAX_ICC_PROFILE_BYTES && is_for_rgb(profile));
    let mut bytes = Vec::new();
    let image = without_unused_alpha(image);
    let content_type = if image.color().has_alpha() {
        encode(PngEncoder::new(&mut bytes), &image, icc_profile)?;
        "image/png"
    } else {
        encode(JpegEncoder::new_with_quality(&mut bytes, JPEG_QUALITY), &image, icc_profile)?;
        "image/jpeg"
    };
    // The cache counts the length.
    bytes.shrink_to_fit();
    Ok(Thumbnail { content_type, bytes: bytes.into() })
}

/// With eight bits for each channel. Screenshots and GIFs have an alpha channel although they are opaque.
fn without_unused_alpha(image: DynamicImage) -> DynamicImage {
    if !image.color().has_alpha() {
        return DynamicImage::ImageRgb8(image.into_rgb8());
    }
    let pixels = image.into_rgba8();
    let is_opaque = pixels.pixels().all(|pixel| pixel.0[3] == u8::MAX);
    let image = DynamicImage::ImageRgba8(pixels);
    if is_opaque { DynamicImage::ImageRgb8(image.into_rgb8()) } else { image }
}

fn encode(
    mut encoder: impl ImageEncoder,
    image: &DynamicImage,
    icc_profile: Option<Vec<u8>>,
) -> Result<(), Refusal> {
    if let Some(profile) = icc_profile {
        encoder.set_icc_profile(profile).map_err(|_| Refusal::Damaged)?;
    }
    Ok(encoder.write_image(image.as_bytes(), image.width(), image.height(), image.color().into())?)
}
