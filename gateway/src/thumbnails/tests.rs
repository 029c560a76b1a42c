//! Images that the tests encode themselves, and change byte by byte.

use std::io::Cursor;

use image::{DynamicImage, GenericImageView as _, ImageFormat, Rgb, RgbImage, Rgba, RgbaImage};

use super::*;

const FORMATS: [ImageFormat; 4] = [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::WebP, ImageFormat::Gif];

fn encoded(image: DynamicImage, format: ImageFormat) -> Vec<u8> {
    let mut file = Cursor::new(Vec::new());
    image.write_to(&mut file, format).unwrap();
    file.into_inner()
}

/// The left half is red, the right half blue.
fn flag(width: u32, height: u32, format: ImageFormat) -> Vec<u8> {
    let color = |x: u32, _| if x < width / 2 { Rgb([255u8, 0, 0]) } else { Rgb([0, 0, 255]) };
    encoded(DynamicImage::ImageRgb8(RgbImage::from_fn(width, height, color)), format)
}

fn made(file: &[u8], size: Size) -> Outcome {
    render::thumbnail(file, size, decode::budget(file, file.len() as u64, size)?)
}

fn shown(file: &[u8], size: Size) -> DynamicImage {
    image::load_from_memory(&made(file, size).unwrap().bytes).unwrap()
}

fn is_red(image: &DynamicImage, x: u32, y: u32) -> bool {
    let Rgba([red, _, blue, _]) = image.get_pixel(x, y);
    red > 200 && blue < 50
}

fn jpeg_claiming(width: u16, height: u16) -> Vec<u8> {
    let mut file = flag(16, 16, ImageFormat::Jpeg);
    let frame = file.windows(2).position(|marker| marker == [0xff, 0xc0]).unwrap();
    file[frame + 5..frame + 7].copy_from_slice(&height.to_be_bytes());
    file[frame + 7..frame + 9].copy_from_slice(&width.to_be_bytes());
    file
}

#[test]
fn each_format_is_scaled_down_and_never_up() {
    for format in FORMATS {
        let file = flag(640, 64, format);
        let grid = shown(&file, Size::Grid);
        assert_eq!(grid.dimensions(), (320, 32), "{format:?}");
        assert!(is_red(&grid, 10, 10) && !is_red(&grid, 310, 10), "{format:?}");
        assert_eq!(shown(&file, Size::Viewer).dimensions(), (640, 64), "{format:?}");
        assert_eq!(made(&file, Size::Grid).unwrap().content_type, "image/jpeg", "{format:?}");
    }
    let gray = encoded(DynamicImage::new_luma8(2560, 64), ImageFormat::Jpeg);
    assert_eq!(shown(&gray, Size::Grid).dimensions(), (320, 8));
}

#[test]
fn transparency_stays() {
    let file = encoded(DynamicImage::ImageRgba8(RgbaImage::new(400, 400)), ImageFormat::Png);
    assert_eq!(made(&file, Size::Grid).unwrap().content_type, "image/png");
    assert_eq!(shown(&file, Size::Grid).get_pixel(5, 5).0[3], 0);
}

#[test]
fn a_photo_is_turned_upright_and_loses_its_exif_data() {
    // One field: orientation 6, a quarter turn clockwise.
    let exif = b"\xff\xe1\0\x22Exif\0\0MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";
    let plain = flag(640, 64, ImageFormat::Jpeg);
    let file = [&plain[..2], &exif[..], &plain[2..]].concat();
    let grid = shown(&file, Size::Grid);
    assert_eq!(grid.dimensions(), (32, 320));
    assert!(is_red(&grid, 10, 10) && !is_red(&grid, 10, 310));
    assert!(!made(&file, Size::Grid).unwrap().bytes.windows(4).any(|bytes| bytes == b"Exif"));
}

#[test]
fn the_header_decides_whether_an_image_is_too_large() {
    let budget = |start: &[u8], size| decode::budget(start, 10 * MIB, size);
    assert!(budget(&jpeg_claiming(8160, 6120), Size::Grid).unwrap() < 24 * MIB);
    assert!(budget(&jpeg_claiming(8160, 6120), Size::Viewer).is_ok());
    assert_eq!(budget(&jpeg_claiming(20_000, 20_000), Size::Grid), Err(Refusal::TooLarge));
    // Within the limit on pixels, but not on memory.
    let mut gif = flag(16, 16, ImageFormat::Gif);
    gif[6..10].copy_from_slice(&[0, 0x20, 0, 0x20]);
    assert_eq!(budget(&gif, Size::Grid), Err(Refusal::TooLarge));
}

#[test]
fn headers_beyond_the_first_bytes_get_the_largest_budget() {
    let file = flag(64, 64, ImageFormat::Jpeg);
    assert_eq!(decode::budget(&file[..30], MIB, Size::Grid), Ok(MAX_THUMBNAIL_JOB_BYTES));
    assert_eq!(decode::budget(&file[..30], 30, Size::Grid), Err(Refusal::Damaged));
    assert_eq!(render::thumbnail(&file, Size::Grid, KIB).unwrap_err(), Refusal::TooLarge);
}

#[test]
fn the_chunks_of_a_webp_cannot_claim_more_than_its_header() {
    let riff = |kind: &[u8], length: u32, payload: &[u8]| {
        [&b"RIFF\0\0\0\0WEBP"[..], kind, &length.to_le_bytes()[..], payload].concat()
    };
    let frame = riff(b"VP8 ", 10, b"\0\0\0\x9d\x01\x2a\xff\x3f\xff\x3f");
    assert!(webp::bytes_to_decode(&frame, 0x3fff, 0x3fff).is_ok());
    assert_eq!(webp::bytes_to_decode(&frame, 16, 16), Err(Refusal::Damaged));
    assert_eq!(webp::bytes_to_decode(&riff(b"EXIF", u32::MAX, b""), 16, 16), Err(Refusal::Damaged));
    let tables = riff(b"VP8L", 1 << 20, &vec![0; 1 << 20]);
    assert!(webp::bytes_to_decode(&tables, 16, 16).unwrap() > MAX_THUMBNAIL_JOB_BYTES);
}

/// The decoder found chunks in a frame that the check had not, and allocated up to 4 GiB for them.
#[test]
fn a_frame_of_a_webp_hides_no_chunk() {
    let chunk =
        |kind: &[u8], payload: &[u8]| [kind, &(payload.len() as u32).to_le_bytes()[..], payload].concat();
    let cost = |chunks: &[Vec<u8>]| {
        let frame = chunk(b"ANMF", &[vec![0; 16], chunks.concat()].concat());
        webp::bytes_to_decode(&[&b"RIFF\0\0\0\0WEBP"[..], &frame[..]].concat(), 16, 16)
    };
    let (small, huge) = (b"\0\0\0\x9d\x01\x2a\x10\0\x10\0", b"\0\0\0\x9d\x01\x2a\xff\x3f\xff\x3f");
    assert!(cost(&[chunk(b"ALPH", &[0; 258]), chunk(b"VP8 ", small)]).is_ok());
    assert_eq!(cost(&[chunk(b"ALPH", &[0; 258]), chunk(b"JUNK", huge)]), Err(Refusal::Damaged));
    assert_eq!(cost(&[chunk(b"JUNK", b"EXIF\xff\xff\xff\xff")]), Err(Refusal::Damaged));
}

/// Its profile was copied twice beyond the budget, and could be as long as the file.
#[test]
fn the_metadata_of_a_gif_is_bounded() {
    let with_profile = |blocks: usize| {
        let start = b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff\x21\xff\x0bICCRGBG1012";
        let end = b"\0\x2c\0\0\0\0\x01\0\x01\0\0\x02\x02\x44\x01\0\x3b";
        let file = [&start[..], &vec![255; 256 * blocks][..], &end[..]].concat();
        decode::budget(&file, file.len() as u64, Size::Grid)
    };
    assert!(with_profile(4).is_ok());
    assert_eq!(with_profile(8192), Err(Refusal::Damaged));
}

#[test]
fn other_files_have_no_thumbnail() {
    for file in [&b""[..], b"<svg onload='alert(1)'/>", b"BM a bitmap"] {
        assert_eq!(made(file, Size::Grid).unwrap_err(), Refusal::UnknownFormat);
    }
    assert!(is_image_name("a.b.JPG") && !is_image_name("jpg") && !is_image_name("a.svg"));
}

#[tokio::test]
async fn a_panic_is_a_damaged_image_and_frees_its_slot() {
    let (jobs, caller) = (FairLimiter::new(1, "slot"), PrincipalId([1; 16]));
    let slot = Arc::new(jobs.try_acquire(caller, 1).unwrap());
    let outcome: Result<(), _> = blocking(vec![slot], || panic!("a decoder's bug")).await;
    assert_eq!(outcome, Err(Refusal::Damaged));
    assert!(jobs.try_acquire(caller, 1).is_ok());
}
