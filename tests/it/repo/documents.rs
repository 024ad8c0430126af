//! The pages in `docs/` against the code: what they list exists, and what exists is listed.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use super::rules::workspace;

fn read(path: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// Every part of `text` between two `quote`s for which `keep` says yes.
fn quoted(text: &str, quote: char, keep: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let pieces = text.lines().flat_map(|line| line.split(quote).skip(1).step_by(2));
    pieces.filter(|piece| keep(piece)).map(str::to_owned).collect()
}

fn sources(dir: &Path, out: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            sources(&path, out)?;
        } else if path.extension().is_some_and(|e| e == "rs") {
            out.push(path);
        }
    }
    Ok(())
}

fn ensure_same(page: &str, listed: &BTreeSet<String>, there: &BTreeSet<String>) -> Result<()> {
    let missing: Vec<_> = there.difference(listed).collect();
    let unknown: Vec<_> = listed.difference(there).collect();
    ensure!(missing.is_empty(), "{page} lacks {missing:?}");
    ensure!(unknown.is_empty(), "{page} lists {unknown:?}, which does not exist");
    Ok(())
}

#[test]
fn every_metric_is_documented() -> Result<()> {
    let is_metric = |text: &str| {
        text.starts_with("tidewater_")
            && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
    };
    let mut files = Vec::new();
    for (name, folder) in workspace()? {
        if !["bench", "netlab", "testkit", "tests"].contains(&name.as_str()) {
            sources(&folder.join("src"), &mut files)?;
        }
    }
    let mut there = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(&file)?;
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        if !file.ends_with("tests.rs") {
            there.extend(quoted(code, '"', is_metric));
        }
    }
    ensure!(there.len() > 20, "the walk found only {} metrics", there.len());
    let page = read("docs/reference/metrics.md")?;
    let page = page.split("## Questions").next().unwrap_or_default();
    let spans = quoted(page, '`', |span| span.starts_with("tidewater_"));
    let name = |span: &String| span.split('{').next().unwrap_or_default().to_owned();
    let listed = spans.iter().map(name).filter(|name| is_metric(name)).collect();
    ensure_same("docs/reference/metrics.md", &listed, &there)
}

#[test]
fn every_problem_code_is_documented() -> Result<()> {
    let page = read("docs/reference/api.md")?;
    let rows = page.lines().filter_map(|line| line.strip_prefix("  | "));
    let cells: String = rows
        .filter_map(|row| row.split('|').nth(1))
        .fold(String::new(), |all, cell| all + cell + "\n");
    let listed = quoted(&cells, '`', |piece| piece != "code");
    let there = node::admin::problem::CODES.iter().map(|code| (*code).to_owned()).collect();
    ensure_same("docs/reference/api.md", &listed, &there)
}
