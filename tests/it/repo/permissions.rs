//! The matrix of requests and roles in the manual, derived from the rules that nodes apply.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use wire::control::Roles;
use wire::permissions::{ALL, Rule};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/permissions.md");
const HEAD: &str = "| on | requests | origin | edge | transcode |\n|---|---|---|---|---|\n";

fn cells(rule: Rule) -> String {
    let cell = |role: Roles| match rule.permits(role) {
        true => "yes",
        false if role != Roles::TRANSCODE && rule.permits(role.with(Roles::RECORDER)) => {
            "with recording"
        }
        false => "no",
    };
    [Roles::ORIGIN, Roles::EDGE, Roles::TRANSCODE].map(cell).join(" | ")
}

fn matrix() -> Result<String> {
    let mut table = HEAD.to_owned();
    for (group, rules) in ALL {
        let mut rows: Vec<(String, Vec<&str>)> = Vec::new();
        for rule in rules {
            ensure!(rule.permits(Roles::CONTROL) && !rule.permits(Roles::default()), "{rule:?}");
            match rows.iter_mut().find(|(known, _)| *known == cells(*rule)) {
                Some((_, requests)) => requests.push(rule.request),
                None => rows.push((cells(*rule), vec![rule.request])),
            }
        }
        rows.sort_by_key(|(cells, _)| cells.matches("no").count());
        for (cells, requests) in rows {
            writeln!(table, "| {group} | {} | {cells} |", requests.join(", "))?;
        }
    }
    Ok(table)
}

#[test]
fn manual_has_the_rule_of_every_request() -> Result<()> {
    let page = fs::read_to_string(PAGE)?;
    let (introduction, _) = page.split_once(HEAD).context("the page has no table")?;
    let expected = format!("{introduction}{}", matrix()?);
    if std::env::var_os("TIDEWATER_BLESS").is_some() {
        return Ok(fs::write(PAGE, expected)?);
    }
    ensure!(page == expected, "permissions.md is out of date; run this with TIDEWATER_BLESS=1");
    Ok(())
}
