//! Text that people write: messages, names and pinned texts in one normal form.
//!
//! In: text as it was typed or pasted, from a WebSocket, a POST or the API. Out: the same text composed
//! (NFC), without controls and without characters that change the direction of the text around it; or
//! [`BadText`]. Invisible characters that scripts and emoji need (joiners, variation selectors) stay.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;
use unicode_segmentation::UnicodeSegmentation;

use super::Code;

/// Code points of a message.
pub const MAX_MESSAGE: usize = 200;
/// Code points of a name.
pub const MAX_NAME: usize = 24;
/// Code points of a pinned text.
pub const MAX_PINNED: usize = 500;

/// Reasons why a text cannot be shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadText {
    /// Nothing of it is visible.
    #[error("the text is empty")]
    Empty,
    /// More marks on one letter than its script has.
    #[error("too many combining marks on one character")]
    Marks,
}

/// The normal form of a text of any length.
///
/// # Errors
/// [`BadText`].
pub fn normalise(text: &str) -> Result<String, BadText> {
    normalise_with(text, ' ')
}

/// As [`normalise`], but line breaks stay, as `\n`.
///
/// # Errors
/// [`BadText`].
pub fn normalise_lines(text: &str) -> Result<String, BadText> {
    normalise_with(text, '\n')
}

fn normalise_with(text: &str, line_break: char) -> Result<String, BadText> {
    let kept = text.chars().filter_map(|c| match c {
        '\t' => Some(' '),
        '\n' | '\u{85}' | '\u{2028}' | '\u{2029}' => Some(line_break),
        c if is_stripped(c) => None,
        c => Some(c),
    });
    let text: String = kept.nfc().collect();
    let text = text.trim_matches(is_blank);
    if !text.chars().any(is_visible) {
        return Err(BadText::Empty);
    }
    if has_stacked_marks(text) {
        return Err(BadText::Marks);
    }
    Ok(text.to_owned())
}

/// A message of a member, of up to [`MAX_MESSAGE`] code points.
///
/// # Errors
/// The code to refuse it with.
pub fn message(text: &str) -> Result<String, Code> {
    let text = normalise(text).map_err(|_| Code::BadRequest)?;
    if text.chars().count() > MAX_MESSAGE {
        return Err(Code::TooLong);
    }
    Ok(text)
}

/// A name, cut at a grapheme to [`MAX_NAME`] code points; none if it cannot be shown.
#[must_use]
pub fn name(text: &str) -> Option<String> {
    let mut length = 0;
    let fits = |grapheme: &&str| {
        length += grapheme.chars().count();
        length <= MAX_NAME
    };
    let cut: String = normalise(text).ok()?.graphemes(true).take_while(fits).collect();
    normalise(&cut).ok()
}

/// Form of the names that an application gives, as refusals describe it.
pub const IDENTIFIER: &str =
    "1 to 64 characters from A-Z a-z 0-9 . _ -, starting with a letter or digit";

/// Whether a text can name a kind of event, a counter or an option: see [`IDENTIFIER`].
#[must_use]
pub fn is_identifier(text: &str) -> bool {
    text.len() <= 64
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

/// A text to pin, of up to [`MAX_PINNED`] code points; empty unpins, none if it cannot be shown.
#[must_use]
pub fn pinned(text: &str) -> Option<String> {
    match normalise_lines(text) {
        Err(BadText::Empty) => Some(String::new()),
        Err(BadText::Marks) => None,
        Ok(text) => (text.chars().count() <= MAX_PINNED).then_some(text),
    }
}

/// Controls, embeddings and isolates of bidirectional text (UAX #9), byte order marks, annotations.
fn is_stripped(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}')
}

/// Spaces, and characters that look like one: removed at both ends.
fn is_blank(c: char) -> bool {
    c.is_whitespace()
        || matches!(
            c,
            '\u{115f}'
                | '\u{1160}'
                | '\u{200b}'
                | '\u{2060}'
                | '\u{2800}'
                | '\u{3164}'
                | '\u{ffa0}'
        )
}

/// Characters without a shape of their own (Unicode, Default_Ignorable_Code_Point, those in use).
fn is_hidden(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
        | '\u{200b}'..='\u{200f}' | '\u{2060}'..='\u{206f}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0000}'..='\u{e0fff}')
}

fn is_visible(c: char) -> bool {
    !is_blank(c) && !is_hidden(c) && !is_combining_mark(c)
}

/// Whether a letter carries more marks than its script ever puts on one ("zalgo").
fn has_stacked_marks(text: &str) -> bool {
    let mut run = 0;
    text.chars().any(|c| {
        if is_hidden(c) {
            // A joiner between two marks does not give them another letter.
            return false;
        }
        run = if is_combining_mark(c) { run + 1 } else { 0 };
        run > most_marks(c)
    })
}

/// The most marks on one letter in the script of a mark, after composition.
fn most_marks(mark: char) -> usize {
    match mark {
        // Diacritics of no script of their own: Latin, Greek, Cyrillic. Most compose with their letter.
        '\u{300}'..='\u{36f}'
        | '\u{483}'..='\u{489}'
        | '\u{1ab0}'..='\u{1aff}'
        | '\u{1dc0}'..='\u{1dff}'
        | '\u{20d0}'..='\u{20ff}'
        | '\u{fe20}'..='\u{fe2f}' => 2,
        // Thai and Lao: a vowel, a tone, a sign.
        '\u{e00}'..='\u{eff}' => 3,
        // Hebrew, Arabic, Syriac, with the signs of recitation.
        '\u{590}'..='\u{8ff}' => 5,
        // Tibetan and Burmese write consonants as marks, too.
        _ => 8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Words as they are written, by script.
    const WORDS: [(&str, &str); 20] = [
        ("Burmese", "မြွှောက် ကျော်စွာ ကျွန်ုပ်တို့ မင်္ဂလာပါ"),
        ("Tibetan", "བཀྲ་ཤིས་བདེ་ལེགས སྒྲོལ་མ ཧཱུྃ"),
        ("Thai", "ที่รัก เพื่อน น้ำ พันธุ์"),
        ("Lao", "ຫຼິ້ນ ເພື່ອນ"),
        ("Hindi", "राष्ट्रीय ज़्यादा हूँ बाँध"),
        ("Bengali", "স্বাস্থ্য হাঁস"),
        ("Tamil", "வணக்கம் ஸ்ரீ"),
        ("Telugu", "స్త్రీ"),
        ("Sinhala", "ශ්\u{200d}රී ලංකා"),
        ("Khmer", "ខ្ញុំ ស្ត្រី ភ្នំពេញ"),
        ("Arabic", "مُحَمَّد ٱللَّٰهِ مرحبا"),
        ("Persian", "می\u{200c}خواهم"),
        ("Hebrew", "בְּרֵאשִׁ֖ית שָׁלוֹם"),
        ("Vietnamese", "Nguyễn Thuỳ Trâm"),
        ("Yoruba", "ẹ̀kọ́ ọ̀rẹ́"),
        ("Korean", "한국어"),
        ("Japanese", "がんばれ ガギグ"),
        ("Chinese", "你好，世界"),
        ("Russian", "Ёжик й"),
        ("emoji", "👨\u{200d}👩\u{200d}👧 1\u{fe0f}\u{20e3} ❤\u{fe0f} 🏳\u{fe0f}\u{200d}🌈"),
    ];

    #[test]
    fn words_of_every_script_pass() {
        for (script, words) in WORDS {
            let composed: String = words.nfc().collect();
            assert_eq!(message(words).as_deref(), Ok(&*composed), "{script}");
            for word in composed.split(' ') {
                assert_eq!(name(word).as_deref(), Some(word), "{script}");
            }
        }
    }

    #[test]
    fn pasted_text_is_stripped() {
        for (typed, shown) in [
            ("  he\u{301}llo ", "h\u{e9}llo"),
            ("\u{2066}Mei\u{2069}", "Mei"),
            ("\u{202a}Mei\u{202c}", "Mei"),
            ("\u{202e}abc", "abc"),
            ("\u{feff}Mei", "Mei"),
            ("a\tb", "a b"),
            ("one\r\ntwo\u{2028}three", "one two three"),
            ("a\u{0}\u{7f}b", "ab"),
            ("\u{200b}Mei\u{3164}", "Mei"),
            ("a\u{200b}b", "a\u{200b}b"),
            ("<b>hi</b>", "<b>hi</b>"),
        ] {
            assert_eq!(message(typed).as_deref(), Ok(shown), "{typed:?}");
            assert_eq!(name(typed).as_deref(), Some(shown), "{typed:?}");
        }
    }

    #[test]
    fn invisible_text_is_empty() {
        for text in [
            "",
            " \t\n",
            "\u{200b}",
            "\u{3164}",
            "\u{2800}\u{2800}",
            "\u{115f}\u{1160}\u{ffa0}",
            "\u{2066}\u{2069}",
            "\u{feff}",
            "\u{200d}\u{fe0f}",
            "\u{ad}",
            "\u{301}",
            "\u{e0041}",
        ] {
            assert_eq!(normalise(text), Err(BadText::Empty), "{text:?}");
            assert_eq!((message(text), name(text)), (Err(Code::BadRequest), None), "{text:?}");
            assert_eq!(pinned(text).as_deref(), Some(""), "{text:?}");
        }
    }

    #[test]
    fn stacked_marks_are_refused() {
        for text in [
            "z\u{337}\u{322}\u{31b}a\u{337}lgo",
            "h\u{338}\u{321}\u{32a}\u{32f}\u{368}i",
            "a\u{301}\u{200d}\u{302}\u{200d}\u{303}\u{200d}\u{304}",
            "\u{e01}\u{e47}\u{e47}\u{e47}\u{e47}\u{e47}",
            &format!("\u{f40}{}", "\u{f90}".repeat(9)),
            &format!("中{}", "\u{20dd}".repeat(3)),
        ] {
            assert_eq!(normalise(text), Err(BadText::Marks), "{text:?}");
            assert_eq!((message(text), pinned(text)), (Err(Code::BadRequest), None), "{text:?}");
        }
    }

    #[test]
    fn length_is_counted_in_code_points() {
        assert_eq!(message(&"中".repeat(200)), Ok("中".repeat(200)));
        assert_eq!(message(&"中".repeat(201)), Err(Code::TooLong));
        assert_eq!(message(&format!("{}\u{2069}", "x".repeat(200))), Ok("x".repeat(200)));
        assert_eq!(name(&"x".repeat(25)), Some("x".repeat(24)));
        let family = format!("{}👨\u{200d}👩\u{200d}👧", "x".repeat(21));
        assert_eq!(name(&family), Some("x".repeat(21)), "a grapheme is not split");
        assert!(pinned(&"x".repeat(500)).is_some() && pinned(&"x".repeat(501)).is_none());
    }
}
