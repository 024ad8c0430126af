//! The OpenAPI document as generators of clients read it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use node::{admin::routes, timestamp};
use serde_json::{Value, json};
use testkit::tool;

/// Texts, and whether the pattern in the document shall accept them.
fn times() -> Vec<(String, bool)> {
    let days = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let year = (1..).zip(days).flat_map(|(month, days)| {
        (1..=32).map(move |day| (format!("2026-{month:02}-{day:02}"), day <= days))
    });
    let others = [
        ("2028-02-29", true),
        ("2000-02-29", true),
        ("2028-02-30", false),
        ("2026-00-10", false),
        ("2026-12-31T23:59:59Z", true),
        ("2026-12-31T18:00:00.250Z", true),
        ("2026-12-31T18:00:00+08:00", true),
        ("2026-12-31T18:00:00", false),
        ("2026-12-31T24:00:00Z", false),
        ("1795350000123", true),
        ("24h", true),
        ("24w", false),
    ];
    year.chain(others.map(|(text, is_time)| (text.to_owned(), is_time))).collect()
}

#[tokio::test]
async fn time_pattern_accepts_all_dates() -> Result<()> {
    let document = routes::document();
    let parameters = document["paths"]["/api/v1/events"]["get"]["parameters"].as_array();
    let mut parameters = parameters.context("the query of events")?.iter();
    let since = parameters.find(|parameter| parameter["name"] == "since").context("since")?;
    let times = times();
    let texts: Vec<&str> = times.iter().map(|(text, _)| text.as_str()).collect();
    // JSON Schema's patterns are those of JavaScript.
    let script = "const [pattern, texts] = JSON.parse(process.argv[1]);
        console.log(JSON.stringify(texts.map((text) => new RegExp(pattern, 'u').test(text))))";
    let asked = json!([since["schema"]["pattern"], texts]).to_string();
    let (answer, _) = tool::run("node", &["-e", script, &asked], Duration::from_secs(30)).await?;
    let accepted: Vec<bool> = serde_json::from_str(&answer)?;
    for ((text, is_time), is_accepted) in times.iter().zip(accepted) {
        ensure!(*is_time == is_accepted, "{text}: accepted is {is_accepted}");
        ensure!(
            !is_accepted || timestamp::parse(text, u64::MAX >> 20).is_ok(),
            "{text} cannot be read"
        );
    }
    Ok(())
}

#[test]
fn alternatives_have_names() -> Result<()> {
    let document = routes::document();
    let schemas = document["components"]["schemas"].as_object().context("schemas")?;
    let choices = schemas.values().filter_map(|schema| schema["oneOf"].as_array());
    let variants: Vec<&Value> = choices.flatten().collect();
    ensure!(variants.len() > 10, "{variants:?}");
    for variant in variants {
        let name = variant["$ref"].as_str().and_then(|name| name.rsplit('/').next());
        ensure!(name.is_some_and(|name| schemas.contains_key(name)), "{variant} has no name");
    }
    Ok(())
}
