//! Emotes, as the mode that allows nothing else recognises them. Pure.

use std::str::FromStr;

/// Characters in the name of an emote that is not ASCII: a longer one is a sentence in brackets.
const MAX_NAME: usize = 8;

/// A way to write an emote: its name between two marks, as in `[*]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EmotePattern {
    before: String,
    after: String,
}

impl EmotePattern {
    /// The rest of a text that begins with such an emote.
    fn strip<'a>(&self, text: &'a str) -> Option<&'a str> {
        let (name, rest) = text.strip_prefix(&self.before)?.split_once(&self.after)?;
        let is_word = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        (is_word && (name.is_ascii() || name.chars().count() <= MAX_NAME)).then_some(rest)
    }
}

impl FromStr for EmotePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('*') {
            Some((before, after)) if !before.is_empty() && !after.is_empty() => {
                Ok(Self { before: before.to_owned(), after: after.to_owned() })
            }
            _ => Err(format!("{text:?}; expected a * between two delimiters, such as [*]")),
        }
    }
}

/// Whether a text is nothing but emotes, pictographs and spaces.
pub(super) fn is_emotes(mut text: &str, patterns: &[EmotePattern]) -> bool {
    let is_picture = |c: char| matches!(c, '\u{2190}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}' | '\u{200d}' | '\u{fe0f}');
    loop {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || is_picture(c));
        match patterns.iter().find_map(|pattern| pattern.strip(text)) {
            Some(rest) => text = rest,
            None => return text.is_empty(),
        }
    }
}
