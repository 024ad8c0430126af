//! The OpenAPI document as client generators read it, and against the responses of a real node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use node::{admin::routes, timestamp};
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http, tool};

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
#[ignore = "needs Node"]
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

/// Fails if `value` lacks a required field, has an undocumented one, or has a type that `schema` does not allow.
fn check(document: &Value, schema: &Value, value: &Value) -> Result<()> {
    if let Some(target) = schema["$ref"].as_str() {
        return check(document, document.pointer(&target[1..]).context("a schema")?, value);
    }
    if let Some(nullable) = schema.get("anyOf") {
        return check(document, &nullable[usize::from(value.is_null())], value);
    }
    match (schema["type"].as_str(), value) {
        (Some("array"), Value::Array(items)) => {
            items.iter().try_for_each(|item| check(document, &schema["items"], item))?;
        }
        (Some("object"), Value::Object(fields)) => {
            for name in schema["required"].as_array().into_iter().flatten().flat_map(Value::as_str)
            {
                ensure!(fields.contains_key(name), "{name} is missing");
            }
            for (name, field) in fields {
                let schema = match schema.get("properties") {
                    Some(known) => {
                        known.get(name).with_context(|| format!("{name} is undocumented"))?
                    }
                    None => &schema["additionalProperties"],
                };
                check(document, schema, field).with_context(|| name.clone())?;
            }
        }
        (Some("string"), Value::String(_)) => {
            ensure!(schema["enum"].as_array().is_none_or(|known| known.contains(value)), "{value}");
        }
        (None, _)
        | (Some("integer"), Value::Number(_))
        | (Some("boolean"), Value::Bool(_))
        | (Some("null"), Value::Null) => {}
        (Some(expected), _) => bail!("{value} is not of type {expected}"),
    }
    Ok(())
}

/// Calls the API and checks every response against the document.
struct Caller {
    admin: SocketAddr,
    document: Value,
    /// IDs of the operations that have not succeeded yet.
    unchecked: BTreeSet<String>,
}

impl Caller {
    fn new(admin: SocketAddr) -> Self {
        let document = routes::document();
        let paths = document["paths"].as_object().into_iter().flat_map(|paths| paths.values());
        let operations = paths.flat_map(Value::as_object).flat_map(|item| item.values());
        let with_json =
            operations.filter(|it| it["responses"].to_string().contains("application/json"));
        let unchecked =
            with_json.flat_map(|it| it["operationId"].as_str()).map(str::to_owned).collect();
        Self { admin, document, unchecked }
    }

    /// Repeats a request until it succeeds with a response that `is_ready` accepts. `~` abbreviates the room's path.
    async fn until(
        &mut self,
        request: &str,
        body: Value,
        is_ready: fn(&Value) -> bool,
    ) -> Result<Value> {
        let (method, path) = request.split_once(' ').context("a method")?;
        let path = format!("/api/v1/{}", path.replace('~', "rooms/live/a"));
        let segments = Vec::from_iter(path.split('?').take(1).flat_map(|path| path.split('/')));
        let fits = |template: &str| {
            template.split('/').count() == segments.len()
                && template.split('/').zip(&segments).all(|(a, b)| a == *b || a.starts_with('{'))
        };
        let mut paths = self.document["paths"].as_object().context("paths")?.iter();
        let (_, item) = paths.find(|(template, _)| fits(template)).context("a documented path")?;
        let operation = &item[method.to_lowercase()];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, response) = eventually(request, async || {
            let headers = [("content-type", "application/json")];
            let response =
                http::send(self.admin, method, &path, &headers, body.clone().into()).await.ok()?;
            let json: Value = serde_json::from_slice(&response.body).ok()?;
            (response.status < 300 && is_ready(&json)).then_some((response.status, json))
        })
        .await?;
        let schema =
            operation["responses"][status.to_string()].pointer("/content/application~1json/schema");
        let schema =
            schema.with_context(|| format!("{request}: status {status} is undocumented"))?;
        check(&self.document, schema, &response)
            .with_context(|| format!("{request}: {response}"))?;
        self.unchecked.remove(operation["operationId"].as_str().context("an ID")?);
        Ok(response)
    }

    async fn call(&mut self, request: &str, body: Value) -> Result<Value> {
        self.until(request, body, |_| true).await
    }

    /// Waits until a list has items, so that their schema is checked too.
    async fn list(&mut self, path: &str) -> Result<Value> {
        let has_items = |page: &Value| {
            page.as_object().is_some_and(|page| page.values().any(|it| it.get(0).is_some()))
        };
        self.until(&format!("GET {path}"), Value::Null, has_items).await
    }
}

async fn call_access_and_chat(api: &mut Caller) -> Result<()> {
    let expires = timestamp::now_ms() / 1000 + 3600;
    let key =
        json!({"room": "live/a", "until_unix_s": expires, "once": true, "allow": ["127.0.0.0/8"]});
    let key = api.call("POST keys", key).await?;
    let rotate = format!("POST keys/{}/rotate", key["id"].as_str().context("an ID")?);
    let user = json!({"id": "u7", "n": "Mei", "r": "member", "lv": 2, "follows": true, "p": {}});
    for (request, body) in [
        (rotate.as_str(), json!({"overlap_s": 60})),
        ("PUT ~", json!({"user": "u7", "role": "host"})),
        ("POST tokens", json!({"room": "live/*", "role": "guest", "expires_unix_s": expires})),
        (
            "POST admin-tokens",
            json!({"name": "shop", "scopes": ["read"], "expires_unix_s": expires}),
        ),
        ("POST revocations", json!({"user": "u9", "reason": "spam"})),
        ("PUT visibility", json!({"room": "paid/*", "public": false})),
        ("PUT visibility", json!({"room": "paid/trailer", "public": true})),
        ("POST rooms/live/b/push/forbid", json!({"seconds": 600, "reason": "spam"})),
        ("GET rooms/live/b/push", Value::Null),
        ("GET ~/push", Value::Null),
        ("PUT ~/counters/poll", json!({"options": ["tea"]})),
        ("POST ~/messages", json!({"t": "chat", "c": "1", "u": user, "x": "hi"})),
        ("POST ~/messages", json!({"t": "gift", "c": "2", "u": user, "g": "rose", "order": "A-1"})),
        ("POST ~/messages", json!({"t": "count", "c": "3", "k": "poll", "opt": "tea"})),
        ("GET ~/counters/poll", Value::Null),
        ("PATCH ~/counters/poll", json!({"max": 9})),
        ("GET ~/attendance", Value::Null),
        ("GET ~/interaction", Value::Null),
        ("GET orders/A-1", Value::Null),
        ("GET reports", Value::Null),
    ] {
        api.call(request, body).await?;
    }
    for action in [json!({"action": "mute", "user": "u9"}), json!({"action": "pin", "text": "hi"})]
    {
        let response = http::post(api.admin, "/api/v1/rooms/live/a/moderation", &action).await?;
        ensure!(response.status == 204, "{action}: {}", response.text());
    }
    let lists = "keys admin-tokens revocations forbidden events events/totals ~/history ~/members \
        ~/counters ~/counters/poll/entries ~/stats ~/sanctions ~/state visibility";
    for path in lists.split_whitespace() {
        api.list(path).await?;
    }
    Ok(())
}

async fn call_media(api: &mut Caller, rtmp: SocketAddr) -> Result<()> {
    api.until("GET ~", Value::Null, |room| room["stream"]["video"]["bitrate_bps"].is_u64()).await?;
    let recording = &api.list("recordings").await?["recordings"][0];
    let path = format!("~/recordings/{}", recording["broadcast"]);
    let clip = json!({"start_unix_ms": recording["start_unix_ms"], "duration_ms": 1000});
    for (request, body) in [
        (format!("GET {path}").as_str(), Value::Null),
        (&format!("PUT {path}/hold"), Value::Null),
        (&format!("POST {path}/clips"), clip),
        (&format!("PATCH {path}"), json!({"title": "Sale", "visibility": "public"})),
        (&format!("GET {path}/chat"), Value::Null),
        ("GET recordings/audit?room=live/a", Value::Null),
        ("GET recordings/expiring", Value::Null),
        ("POST recordings/catalog/rebuild", Value::Null),
        ("GET recordings/catalog", Value::Null),
        ("PUT ~/recording", json!({"retention_s": 3600})),
        ("GET ~/recording", Value::Null),
        ("PUT ~/transcoding", json!({"enabled": false})),
        ("GET ~/transcoding", Value::Null),
        ("PUT ~/targets/t", json!({"url": format!("rtmp://{rtmp}/live/copy")})),
        ("GET ~/targets/t", Value::Null),
        ("PUT rooms/live/c/source", json!({"url": format!("rtmp://{rtmp}/live/a")})),
        ("GET rooms/live/c/source", Value::Null),
        (
            "PUT rooms/live/d/playout",
            json!({"recording": format!("live/a/{}", recording["broadcast"])}),
        ),
        ("GET rooms/live/d/playout", Value::Null),
        ("GET version", Value::Null),
        ("GET caller", Value::Null),
        ("GET cluster/findings", Value::Null),
        ("GET openapi.json", Value::Null),
    ] {
        api.call(request, body).await?;
    }
    api.call("GET cluster/checkup", Value::Null).await?;
    for path in
        "rooms room-records ~/records ~/viewers ~/targets cluster cluster/links nodes".split(' ')
    {
        api.list(path).await?;
    }
    Ok(())
}

async fn call_cluster(api: &mut Caller) -> Result<()> {
    for (request, body) in [
        ("PUT cluster/config", json!({"settings": {"hls.window": "9"}})),
        ("GET cluster/config", Value::Null),
        ("POST cluster/config/confirm", Value::Null),
        ("GET cluster/targets", Value::Null),
        ("GET cluster/tokens", Value::Null),
        ("GET cluster/upgrade", Value::Null),
        ("POST cluster/upgrade/finish", Value::Null),
        ("POST cluster/recordings/accept", Value::Null),
        ("POST cluster/ledger/move", json!({"node": "o1"})),
        ("POST cluster/ledger/restore", json!({})),
    ] {
        api.call(request, body).await?;
    }
    api.until("GET cluster/ledger", Value::Null, |ledger| ledger["failure"].is_string())
        .await
        .map(drop)
}

/// Response schemas are open, so a validator would not notice a field that the document lacks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn responses_hold_only_documented_fields() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = [
        "auth.token_secret=a secret of thirty-two bytes, here",
        "admin.token=of this run alone",
        "record.store=file",
        "record.min_free=1MiB",
        "analytics.interval=1s",
    ];
    let args: Vec<_> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "a").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(600)).await });
    let mut viewer = flv::Viewer::when_live(ready.http[0], "/live/a.flv").await?;
    let watching = tokio::spawn(async move { viewer.watch(|_| false).await.map(drop) });
    let _member = Member::join(ready.http[0], "live/a", "a secret of this device", None).await?;

    let mut api = Caller::new(ready.admin);
    call_access_and_chat(&mut api).await?;
    call_media(&mut api, ready.rtmp).await?;
    http::post(ready.admin, "/api/v1/rooms/live/a/push/stop", &json!({})).await?;
    api.list("broadcasts").await?;
    call_cluster(&mut api).await?;
    let problem = serde_json::from_slice(&http::get(ready.admin, "/api/v1/none").await?.body)?;
    check(&api.document, &api.document["components"]["schemas"]["Problem"], &problem)?;

    // These need a second origin, a second control node, a CA, a lost ledger, PostgreSQL or Object Lock.
    let need_a_cluster = [
        "delete_rooms_app_name_recordings_broadcast",
        "post_cluster_certificates_renew",
        "post_cluster_ledger_accept_loss",
        "post_cluster_ledger_migrate",
        "post_cluster_members",
        "post_cluster_tokens",
        "post_rooms_app_name_place",
    ];
    ensure!(api.unchecked.iter().eq(need_a_cluster), "add calls of {:?}", api.unchecked);
    pushing.abort();
    watching.abort();
    node.kill().await
}
