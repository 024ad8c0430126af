//! Plain tables for people, and text that is safe to print on a terminal.

/// Lays `rows` out in columns under `head`; the last column is not padded.
#[must_use]
pub(super) fn table<const N: usize>(head: [&str; N], rows: &[[String; N]]) -> String {
    let rows = Vec::from_iter(rows.iter().map(|row| row.each_ref().map(|cell| printable(cell))));
    let mut widths = head.map(|text| text.chars().count());
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    for row in std::iter::once(&head.map(str::to_owned)).chain(&rows) {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths) {
            line.push_str(&format!("{cell:width$}  "));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Escapes the characters by which a user's text could control a terminal, forge a line or reorder one.
#[must_use]
pub(super) fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    escaped
}

/// A cell for what may be absent.
#[must_use]
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let rows = [["\u{1b}[2J\n\u{9b}\u{202e}玫瑰".to_owned()]];
        assert_eq!(table(["GIFT"], &rows), "GIFT\n\\u{1b}[2J\\n\\u{9b}\\u{202e}玫瑰\n");
    }

    #[test]
    fn columns_line_up() {
        let rows =
            [["live/a".to_owned(), "1".to_owned()], ["live/bcd".to_owned(), or_dash(None::<u8>)]];
        assert_eq!(
            table(["ROOM", "VIEWERS"], &rows),
            "ROOM      VIEWERS\nlive/a    1\nlive/bcd  -\n"
        );
    }
}
