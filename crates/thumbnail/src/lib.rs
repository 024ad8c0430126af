//! Turns an H.264 key frame into a small JPEG. The decoder is C++, so call this only in a confined process.
//!
//! It is a crate of its own so that development builds can optimise its pixel loops and nothing else.

use jpeg_encoder::{ColorType, Encoder};
use openh264::decoder::{DecodedYUV, Decoder};
use openh264::formats::YUVSource as _;

/// Longest side of a thumbnail; larger pictures are divided by a whole number.
const MAX_SIDE: usize = 640;
const JPEG_QUALITY: u8 = 80;

/// The JPEG of a key frame in Annex B form, if it can be decoded.
///
/// Each frame has a new decoder: nothing of one room's picture can show in another's.
#[must_use]
pub fn from_h264(frame: &[u8]) -> Option<Vec<u8>> {
    let mut decoder = Decoder::new().ok()?;
    if let Some(picture) = decoder.decode(frame).ok()? {
        return encode(&picture);
    }
    encode(decoder.flush_remaining().ok()?.first()?)
}

fn encode(picture: &DecodedYUV<'_>) -> Option<Vec<u8>> {
    let ((width, height), (luma_stride, chroma_stride, _)) =
        (picture.dimensions(), picture.strides());
    let step = width.max(height).div_ceil(MAX_SIDE).max(1);
    let (width, height) = (width / step, height / step);
    // Video uses the levels from 16 to 235 or 240, JPEG all.
    let expand = |level: i32, zero: i32, range: i32, new_zero: i32| {
        ((level - zero) * 255 / range + new_zero).clamp(0, 255) as u8
    };
    let mut pixels = Vec::with_capacity(width * height * 3);
    for (y, x) in (0..height).flat_map(|y| (0..width).map(move |x| (y * step, x * step))) {
        let block = (y..y + step).flat_map(|row| &picture.y()[row * luma_stride + x..][..step]);
        let luma = block.map(|level| i32::from(*level)).sum::<i32>() / (step * step) as i32;
        let chroma =
            |plane: &[u8]| expand(plane[y / 2 * chroma_stride + x / 2].into(), 128, 224, 128);
        pixels.extend([expand(luma, 16, 219, 0), chroma(picture.u()), chroma(picture.v())]);
    }
    let mut jpeg = Vec::new();
    Encoder::new(&mut jpeg, JPEG_QUALITY)
        .encode(&pixels, width as u16, height as u16, ColorType::Ycbcr)
        .ok()?;
    Some(jpeg)
}
