//! Reads `tests/released/*.requests` and matches responses against their patterns. The README there has the syntax.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

/// A request and its documented response.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) line: usize,
    pub(super) request: String,
    pub(super) response: String,
    /// Why this build is known not to give the documented response.
    pub(super) known_break: Option<String>,
}

pub(super) fn parse(text: &str) -> Result<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    for (line, text) in (1..).zip(text.lines()) {
        match (text.split_at_checked(2), steps.last_mut()) {
            _ if text.is_empty() || text.starts_with('#') => {}
            (Some(("> ", request)), _) => {
                steps.push(Step { line, request: request.to_owned(), ..Step::default() });
            }
            (Some(("< " | "  ", response)), Some(step)) => step.response.push_str(response),
            (Some(("! ", why)), Some(step)) => step.known_break = Some(why.to_owned()),
            _ => bail!("line {line} is no request, response or known break"),
        }
    }
    Ok(steps)
}

/// Values that responses have given, for later steps.
#[derive(Debug, Default, Clone)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// Replaces each `$name`.
    pub(super) fn expand(&self, text: &str) -> Result<String> {
        let mut pieces = text.split('$');
        let mut expanded = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let (name, rest) = piece.split_at(end.unwrap_or(piece.len()));
            expanded += self.0.get(name).with_context(|| format!("${name} is not set"))?;
            expanded += rest;
        }
        Ok(expanded)
    }

    /// Checks `found` against `pattern`, and keeps the values that the pattern names.
    pub(super) fn check(&mut self, pattern: &Value, found: &Value) -> Result<()> {
        match (pattern, found) {
            (Value::Object(fields), Value::Object(_)) => {
                for (name, field) in fields {
                    self.check(field, &found[name]).with_context(|| format!("field {name}"))?;
                }
            }
            (Value::Array(wanted), Value::Array(items)) if !wanted.is_empty() => {
                for item in wanted {
                    let is_there = items.iter().any(|found| self.check(item, found).is_ok());
                    ensure!(is_there, "no item is {item}");
                }
            }
            (Value::String(pattern), _) => {
                let named = pattern.strip_prefix('<').and_then(|rest| rest.split_once('>'));
                let (name, pattern) = named.unwrap_or(("", pattern));
                let text = match found {
                    Value::Number(number) if pattern == "#" => number.to_string(),
                    Value::String(text) if fits(pattern, text) => text.clone(),
                    _ => bail!("{found} is not {pattern:?}"),
                };
                self.set(name, text);
            }
            _ => ensure!(pattern == found, "{found} is not {pattern}"),
        }
        Ok(())
    }
}

/// Whether `text` is `pattern`, in which `*` stands for any characters.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(start).is_some_and(|text| {
        (0..=text.len()).filter_map(|at| text.get(at..)).any(|tail| fits(rest, tail))
    })
}

#[test]
fn patterns_allow_additions_only() {
    for (pattern, found, is_match) in [
        (json!({"a": 1}), json!({"a": 1, "b": 2}), true),
        (json!({"a": 1}), json!({"a": 2}), false),
        (json!({"a": "*"}), json!({}), false),
        (json!({"a": null}), json!({"a": 0}), false),
        (json!("#"), json!(7), true),
        (json!("#"), json!("7"), false),
        (json!("*"), json!(7), false),
        (json!("a*c"), json!("abc"), true),
        (json!("a*c"), json!("abcd"), false),
        (json!([2]), json!([1, 2]), true),
        (json!([3]), json!([1, 2]), false),
        (json!([]), json!([1]), false),
    ] {
        let checked = Variables::default().check(&pattern, &found);
        assert_eq!(checked.is_ok(), is_match, "{pattern} against {found}");
    }
}
