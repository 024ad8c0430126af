//! The reference of the configuration, `docs/reference/configuration.md`, made from the declared sections.
//!
//! `TIDEWATER_BLESS=1` writes the page; without it, a page that is out of date fails the test.

use super::{
    keys,
    schema::{Key, Section},
    sections::{DEV_DEFAULTS, NOT_IN_DEV, SECTIONS},
};

const TEMPLATE: &str = include_str!("reference.md");
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
/// Longest line of text; rows of tables are longer.
const WIDTH: usize = 120;

fn page() -> String {
    let sections: Vec<_> = SECTIONS.iter().map(section).collect();
    let fixed: Vec<_> = NOT_IN_DEV.iter().map(|key| format!("`{key}`")).collect();
    let defaults = DEV_DEFAULTS.iter().map(|(key, value)| format!("| `{key}` | `{value}` |\n"));
    let defaults = format!("| key | default |\n|---|---|\n{}", defaults.collect::<String>());
    TEMPLATE
        .replace("{sections}", &sections.join("\n\n"))
        .replace("{fixed}", &wrap(&fixed.join(", ")))
        .replace("{defaults}", defaults.trim_end())
}

fn section(section: &Section) -> String {
    let paragraphs: Vec<_> = section.docs.split(|line| line.trim().is_empty()).map(text).collect();
    let rows: String = section.keys.iter().map(row).collect();
    format!(
        "## [{}]\n\n{}\n\n| key | value | default | description |\n|---|---|---|---|\n{}",
        section.name,
        paragraphs.iter().map(|text| wrap(text)).collect::<Vec<_>>().join("\n\n"),
        rows.trim_end()
    )
}

fn row(key: &Key) -> String {
    let reload = if key.reload { " ↻" } else { "" };
    let default = if key.default.is_empty() { "" } else { &format!("`{}`", key.default) };
    let (accepts, text) = ((key.accepts)(), text(key.docs));
    let text = text.trim_end_matches('.');
    format!("| `{}`{reload} | {accepts} | {default} | {text} |\n", key.name)
}

/// Joins the lines of a doc comment.
fn text(lines: &[&str]) -> String {
    lines.iter().map(|line| line.trim()).collect::<Vec<_>>().join(" ")
}

fn wrap(text: &str) -> String {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is one from the start");
        if line.is_empty() {
            line.push_str(word);
        } else if line.chars().count() + 1 + word.chars().count() <= WIDTH {
            line.extend([" ", word]);
        } else {
            lines.push(word.to_owned());
        }
    }
    lines.join("\n")
}

#[test]
fn configuration_reference_is_up_to_date() {
    let page = page();
    if std::env::var_os("TIDEWATER_BLESS").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    let current = std::fs::read_to_string(PAGE).unwrap();
    assert!(
        current == page,
        "docs/reference/configuration.md is out of date; run this test with TIDEWATER_BLESS=1"
    );
}

#[test]
fn keys_are_unique_with_a_description() {
    let mut names: Vec<_> = keys().map(|key| key.name).collect();
    names.sort_unstable();
    for pair in names.windows(2) {
        assert_ne!(pair[0], pair[1]);
    }
    for key in keys() {
        let text = text(key.docs);
        assert!(text.ends_with('.') && !text.contains('|'), "{}: {text:?}", key.name);
    }
    for name in DEV_DEFAULTS.iter().map(|(name, _)| name).chain(NOT_IN_DEV) {
        assert!(names.contains(name), "{name}");
    }
}
