//! JSON objects as CSV (RFC 4180) that is safe to open in a spreadsheet or to print. Pure.

use serde_json::Value;

/// The name of a column, and JSON pointers to its value, of which the first that exists is used.
pub type Column = (&'static str, &'static [&'static str]);

/// The columns of [`crate::export::object`]. They are only ever appended to.
pub const EVENTS: [Column; 18] = [
    ("id", &["/id"]),
    ("at_ms", &["/at_ms"]),
    ("type", &["/type"]),
    ("room", &["/room"]),
    ("user", &["/user"]),
    ("name", &["/detail/u/n", "/detail/sender/n"]),
    ("text", &["/detail/text"]),
    ("gift", &["/detail/gift"]),
    ("count", &["/detail/count"]),
    ("value", &["/detail/value"]),
    ("order", &["/detail/order"]),
    ("watched_ms", &["/detail/watched_ms"]),
    ("kind", &["/detail/k"]),
    ("data", &["/detail/d"]),
    ("region", &["/region"]),
    ("client", &["/client"]),
    ("address", &["/address"]),
    ("detail", &["/detail"]),
];

/// The columns of [`wire::events::Attendance`].
pub const ATTENDANCE: [Column; 5] = [
    ("user", &["/user"]),
    ("sessions", &["/sessions"]),
    ("watched_ms", &["/watched_ms"]),
    ("first_unix_ms", &["/first_unix_ms"]),
    ("last_unix_ms", &["/last_unix_ms"]),
];

/// Characters that start a formula, with the full-width forms that East Asian spreadsheets accept.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// The first line. Excel needs its byte order mark to read the file as UTF-8.
#[must_use]
pub fn header(columns: &[Column]) -> String {
    format!("\u{feff}{}\r\n", Vec::from_iter(columns.iter().map(|(name, _)| *name)).join(","))
}

/// The line of an object.
#[must_use]
pub fn line(columns: &[Column], object: &Value) -> String {
    let cells = columns.iter().map(|(_, pointers)| {
        match pointers.iter().find_map(|pointer| object.pointer(pointer)) {
            None | Some(Value::Null) => String::new(),
            Some(Value::Number(number)) => number.to_string(),
            Some(Value::String(text)) => text_cell(text),
            Some(other) => text_cell(&other.to_string()),
        }
    });
    Vec::from_iter(cells).join(",") + "\r\n"
}

fn text_cell(text: &str) -> String {
    // A spreadsheet whose separator is the semicolon ignores these quotes and starts a cell after each one.
    let (mut cell, mut may_start_cell) = (String::from('"'), true);
    for c in text.chars().map(|c| if c.is_control() { ' ' } else { c }) {
        if may_start_cell && FORMULA_STARTS.contains(&c) {
            cell.push('\'');
        }
        may_start_cell = c == ';' || (may_start_cell && (c.is_whitespace() || c == '"'));
        cell.extend((c == '"').then_some('"').into_iter().chain([c]));
    }
    cell + "\""
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_never_starts_a_formula_a_cell_or_a_line() {
        for (text, cell) in [
            ("=1+1", r#""'=1+1""#),
            ("\t @SUM(A1)", r#""  '@SUM(A1)""#),
            ("＝1", r#""'＝1""#),
            ("a;-2", r#""a;'-2""#),
            ("a\",=1\r\n\u{1b}[2J", r#""a"",=1   [2J""#),
            ("1+1=2 玫瑰", r#""1+1=2 玫瑰""#),
        ] {
            assert_eq!(text_cell(text), cell);
        }
    }

    #[test]
    fn numbers_stay_numbers() {
        let columns = [EVENTS[5], EVENTS[6], EVENTS[9], EVENTS[13]];
        let gift = json!({"detail": {"sender": {"n": "Mei"}, "value": 520, "d": {"a": -1}}});
        let file = header(&columns) + &line(&columns, &gift);
        assert_eq!(file, "\u{feff}name,text,value,data\r\n\"Mei\",,520,\"{\"\"a\"\":-1}\"\r\n");
    }
}
