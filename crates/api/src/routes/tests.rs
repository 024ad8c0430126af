//! The access rules, and the conventions of the OpenAPI document.

use std::collections::{BTreeMap, BTreeSet};

use auth::AdminScope::{Keys, Moderate, Rooms};

use super::*;

const COMMITTED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json");

/// Every JSON object in `value`, with its location.
fn objects<'a>(location: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    let mut found = Vec::from_iter(value.is_object().then(|| (location.to_owned(), value)));
    for (key, inner) in value.as_object().into_iter().flatten() {
        found.extend(objects(&format!("{location}/{key}"), inner));
    }
    for inner in value.as_array().into_iter().flatten() {
        found.extend(objects(location, inner));
    }
    found
}

fn is_sentence(text: &Value) -> bool {
    text.as_str().is_some_and(|text| text.ends_with('.'))
}

/// The page that lists the operations of `document`, by tag.
fn operations_page(document: &Value) -> String {
    let mut sections: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let scope = operation["security"][0]["bearer"][0].as_str().unwrap_or("none");
            let summary = operation["summary"].as_str().unwrap().replace('\n', " ");
            let row = format!("| `{} {path}` | {scope} | {summary} |\n", method.to_uppercase());
            sections.entry(operation["tags"][0].as_str().unwrap()).or_default().push(row);
        }
    }
    let head = "# API operations\n\n\
        <!-- Generated from openapi.json; TIDEWATER_BLESS=1 make test updates it. -->\n\n\
        [openapi.json](../openapi.json) has the parameters and fields of each operation, and [HTTP API](api.md) the conventions.\n";
    let section = |(tag, rows): (&str, Vec<String>)| {
        format!(
            "\n## {tag}\n\n| operation | scope | description |\n|---|---|---|\n{}",
            rows.concat()
        )
    };
    std::iter::once(head.to_owned()).chain(sections.into_iter().map(section)).collect()
}

#[test]
fn committed_documents_are_up_to_date() {
    let page = COMMITTED.replace("openapi.json", "reference/api-operations.md");
    for (file, text) in
        [(COMMITTED, format!("{:#}\n", document())), (&page, operations_page(&document()))]
    {
        if std::env::var_os("TIDEWATER_BLESS").is_some() {
            std::fs::write(file, &text).unwrap();
        }
        assert!(
            std::fs::read_to_string(file).unwrap() == text,
            "{file} is out of date; run this test with TIDEWATER_BLESS=1"
        );
    }
}

#[test]
fn requests_need_the_scope_of_their_route() {
    let (_, rules) = router();
    for (method, path, scope) in [
        (Method::GET, "/api/v1/rooms", Read),
        (Method::HEAD, "/api/v1/rooms", Read),
        (Method::PUT, "/api/v1/rooms/live/c", Rooms),
        (Method::POST, "/api/v1/rooms/live/c/push/forbid", Rooms),
        (Method::POST, "/api/v1/rooms/live/c/moderation", Moderate),
        (Method::DELETE, "/api/v1/keys/0123", Keys),
        (Method::GET, "/api/v1/cluster/backup", Cluster),
        (Method::GET, "/api/v1/cluster/links", Read),
        (Method::GET, "/metrics", Read),
        (Method::GET, "/api/v1/rooms//c", Cluster),
        (Method::PATCH, "/api/v1/rooms", Cluster),
        (Method::POST, "/api/v1/new", Cluster),
    ] {
        assert_eq!(rules.find(&method, path).scope, scope, "{method} {path}");
    }
    assert!(rules.find(&Method::POST, "/api/v1/keys").idempotent);
    assert!(!rules.find(&Method::POST, "/api/v1/revocations").idempotent);
}

#[test]
fn route_without_scope_fails_closed() {
    #[utoipa::path(get, path = "/things/{id}", security(("bearer" = [Read])))]
    async fn thing() {}
    // `~` sorts after `{`, so the order of the paths alone would select the route above.
    #[utoipa::path(get, path = "/things/~all")]
    async fn forgotten() {}

    let rules = Rules::of(&v1::router!("Things": thing, forgotten).into_openapi());
    assert_eq!(rules.find(&Method::GET, "/things/1").scope, Read);
    assert_eq!(rules.find(&Method::GET, "/things/~all").scope, Cluster);
}

#[test]
fn every_route_declares_its_scope() {
    let mut paths = json!(declared().into_openapi().paths);
    for (path, method, operation) in document::operations(&mut paths) {
        let declared = &operation["security"][0]["bearer"];
        assert_eq!(*declared, json!([document::scope(operation)]), "{method} {path}");
    }
}

#[test]
fn every_operation_is_documented() {
    let (mut document, mut ids) = (document(), BTreeSet::new());
    for (path, method, operation) in document::operations(&mut document["paths"]) {
        assert!(ids.insert(operation["operationId"].to_string()), "{method} {path}: duplicate ID");
        assert!(is_sentence(&operation["summary"]), "{method} {path} has no summary");
        assert!(operation["tags"][0].is_string(), "{method} {path} has no tag");
        let parameters = operation["parameters"].as_array().unwrap();
        for parameter in parameters {
            let is_complete =
                is_sentence(&parameter["description"]) && parameter["schema"]["type"].is_string();
            assert!(is_complete, "{method} {path}: {parameter}");
            assert_eq!(parameter["required"], parameter["in"] == "path", "{path}: {parameter}");
        }
        let in_path = parameters.iter().filter(|parameter| parameter["in"] == "path");
        let in_path =
            in_path.map(|parameter| format!("{{{}}}", parameter["name"].as_str().unwrap()));
        assert!(in_path.eq(path.split('/').filter(|part| is_parameter(part))), "{method} {path}");
    }
    assert!(ids.len() > 60, "{ids:?}");
}

#[test]
fn every_field_is_described() {
    let document = document();
    let schemas = document["components"]["schemas"].as_object().unwrap();
    let mut described = 0;
    for (name, schema) in schemas {
        assert!(is_sentence(&schema["description"]), "{name} has no description");
        for (location, object) in objects(name, schema) {
            for (field, property) in object["properties"].as_object().into_iter().flatten() {
                assert!(is_sentence(&property["description"]), "{location}.{field}: {property}");
                described += 1;
            }
        }
    }
    assert!(described > 400, "{described}");
}

#[test]
fn responses_are_open_to_additions() {
    let document = document();
    let operations = objects("", &document["paths"]).into_iter();
    let mut pending = Vec::from_iter(operations.filter(|(at, _)| at.ends_with("/responses")));
    let mut seen = BTreeSet::new();
    while let Some((location, value)) = pending.pop() {
        for (location, object) in objects(&location, value) {
            assert_ne!(object["additionalProperties"], false, "{location}");
            if let Some(target) = object["$ref"].as_str().filter(|target| seen.insert(*target)) {
                pending.push((target.to_owned(), document.pointer(&target[1..]).unwrap()));
            }
        }
    }
    assert!(seen.contains("#/components/schemas/Video"), "{seen:?}");
    assert_eq!(document["components"]["schemas"]["NewKey"]["additionalProperties"], false);
}
