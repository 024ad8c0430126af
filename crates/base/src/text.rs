//! Free text that is passed between nodes or to a collector, such as reasons and error messages.

/// Longest such text, in bytes.
pub const MAX_TEXT_BYTES: usize = 256;

/// Truncates `text` to [`MAX_TEXT_BYTES`] at a character boundary.
#[must_use]
pub fn clip(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}
