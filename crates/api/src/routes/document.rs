//! Completes the document that utoipa derives with the conventions that hold for the whole API, so that no handler
//! or view repeats them: operation IDs, errors, common parameters, the meaning of null, and open responses.

use std::collections::BTreeSet;

use auth::AdminScope;
use http::StatusCode;
use serde_json::{Map, Value, json};
use utoipa::{PartialSchema as _, openapi::OpenApi};

use crate::{
    problem::{PROBLEM_JSON, Problem},
    view::format,
};

const ABOUT: &str = "Manages rooms, streams, keys, tokens and the cluster. Served on admin.listen, and on api.listen \
    for back-ends. Lists are paginated: pass `next` as `after` until it is null. Errors are problem documents \
    (RFC 9457). Later releases may add fields to any response.";
const SCHEMAS: &str = "#/components/schemas/";
/// Requests whose unknown fields are ignored.
const OPEN_REQUESTS: [&str; 2] = ["ChatMessage", "GiftMessage"];

type Schemas = Map<String, Value>;

pub(super) fn complete(derived: &OpenApi) -> Value {
    let collected = derived.components.iter().flat_map(|components| &components.schemas);
    let collected = collected.map(|(name, schema)| (name.clone(), json!(schema)));
    let mut schemas: Schemas = collected.chain(format::all()).collect();
    schemas.insert("Problem".to_owned(), json!(Problem::schema()));

    let mut paths = json!(derived.paths);
    let (mut requests, mut responses) = (BTreeSet::new(), BTreeSet::new());
    let mut components: Schemas =
        schemas.iter().map(|(name, schema)| (name.clone(), simplify(schema, &schemas))).collect();
    name_variants(&mut components);
    for (path, method, operation) in operations(&mut paths) {
        complete_operation(path, method, operation, &schemas);
        collect_references(&operation["responses"], &components, &mut responses);
    }
    for body in
        operations(&mut paths).filter_map(|(.., operation)| operation.get_mut("requestBody"))
    {
        let schema = &mut body["content"]["application/json"]["schema"];
        *schema = simplify(schema, &schemas);
        remove(schema, "nullable");
        collect_references(schema, &components, &mut requests);
        // A schema that responses share stays open, but the request still rejects unknown fields.
        if let Some(name) = reference(schema).filter(|name| responses.contains(*name)) {
            let names = components[name]["properties"].as_object().into_iter().flat_map(Map::keys);
            schema["propertyNames"] = json!({"enum": Vec::from_iter(names)});
        }
    }
    components.retain(|name, _| requests.contains(name) || responses.contains(name));
    for (name, schema) in &mut components {
        complete_object(schema, requests.contains(name), responses.contains(name));
        if OPEN_REQUESTS.contains(&name.as_str()) {
            remove(schema, "additionalProperties");
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Tidewater", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT},
        "paths": paths,
        "components": {
            "schemas": components,
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
        },
    })
}

/// The path, method and operation object of each operation.
pub(super) fn operations(paths: &mut Value) -> impl Iterator<Item = (&str, &str, &mut Value)> {
    entries(paths).flat_map(|(path, item)| {
        entries(item).map(move |(method, operation)| (path, method, operation))
    })
}

/// The scope that an operation declares. Without a valid one it needs the highest.
pub(super) fn scope(operation: &Value) -> AdminScope {
    let declared = operation["security"][0]["bearer"][0].as_str();
    declared.and_then(|name| name.parse().ok()).unwrap_or(AdminScope::Cluster)
}

fn complete_operation(path: &str, method: &str, operation: &mut Value, schemas: &Schemas) {
    let words = path.trim_start_matches("/api/v1").replace(['{', '}'], "");
    operation["operationId"] = json!(format!("{method}{}", words.replace(['/', '-', '.'], "_")));
    let (scope, details) = (scope(operation), operation["description"].as_str());
    let description = format!("{} Needs the scope {scope}.", details.unwrap_or_default());
    operation["description"] = json!(description.trim_start());
    // Local callers need no token.
    operation["security"] = json!([{"bearer": [scope]}, {}]);

    let room = ["app", "name"].into_iter().filter(|_| path.contains("{app}/{name}"));
    let room = room.map(|name| json!({"name": name, "in": "path"}));
    let own = operation["parameters"].as_array().into_iter().flatten().cloned();
    operation["parameters"] = room.chain(own).map(|one| parameter(one, schemas)).collect();

    for (status, response) in entries(&mut operation["responses"]) {
        if response["description"].as_str().is_none_or(str::is_empty) {
            let status = status.parse::<StatusCode>().ok();
            response["description"] = json!(status.and_then(|status| status.canonical_reason()));
        }
        if let Some(etag) = response.pointer_mut("/headers/ETag") {
            etag["description"] = json!("The current version, for `If-Match`.");
        }
    }
    operation["responses"]["default"] = json!({
        "description": "The request failed.",
        "content": {PROBLEM_JSON: {"schema": {"$ref": format!("{SCHEMAS}Problem")}}},
    });
}

/// A parameter without a description takes that of its format. Common parameters need only their name.
fn parameter(mut parameter: Value, schemas: &Schemas) -> Value {
    let mut schema = match parameter["name"].as_str().unwrap_or_default() {
        "app" => schemas["AppName"].clone(),
        "name" => schemas["StreamName"].clone(),
        "If-Match" => schemas["IfMatch"].clone(),
        "Idempotency-Key" => schemas["IdempotencyKey"].clone(),
        _ => simplify(&parameter["schema"], schemas),
    };
    remove(&mut schema, "nullable");
    let of_format = remove(&mut schema, "description");
    if parameter["name"] == "after" {
        parameter["description"] = json!("Pagination cursor: `next` of the previous page.");
    } else if parameter["description"].is_null() {
        parameter["description"] = json!(of_format);
    }
    parameter["schema"] = schema;
    if parameter["in"] != "query" {
        parameter["required"] = json!(parameter["in"] == "path");
    }
    parameter
}

/// Rewrites a derived schema into the form that client generators handle best: flattened structs are merged and only
/// objects are referenced. An `Option` leaves the marker `nullable` for [`complete_object`].
fn simplify(derived: &Value, schemas: &Schemas) -> Value {
    let mut schema = derived.clone();
    let mut parts = Vec::new();
    if let Some(target) = reference(derived).and_then(|name| schemas.get(name))
        && target["type"].as_str().is_some_and(|kind| kind != "object")
    {
        remove(&mut schema, "$ref");
        parts.push(target);
    }
    if derived["oneOf"][1]["type"] == "null" || derived["type"][1] == "null" {
        schema["nullable"] = json!(true);
        match remove(&mut schema, "oneOf") {
            Some(_) => parts.push(&derived["oneOf"][0]),
            None => schema["type"] = derived["type"][0].clone(),
        }
    }
    for part in derived["allOf"].as_array().into_iter().flatten() {
        remove(&mut schema, "allOf");
        parts.push(reference(part).map_or(part, |name| &schemas[name]));
    }
    // OpenAPI's integer formats are signed, so they misstate the range of unsigned fields.
    if schema["type"] == "integer" {
        remove(&mut schema, "format");
    }
    for (keyword, inner) in entries(&mut schema) {
        let nested = match (keyword, inner) {
            ("properties", Value::Object(fields)) => fields.values_mut().collect(),
            ("oneOf", Value::Array(variants)) => variants.iter_mut().collect(),
            ("items" | "additionalProperties", inner) => vec![inner],
            _ => Vec::new(),
        };
        nested.into_iter().for_each(|inner| *inner = simplify(inner, schemas));
    }
    parts.into_iter().for_each(|part| merge(&mut schema, simplify(part, schemas)));
    schema
}

/// Adds what `schema` lacks from `part`.
fn merge(schema: &mut Value, part: Value) {
    match (schema, part) {
        (Value::Object(schema), Value::Object(part)) => {
            for (key, value) in part {
                merge(schema.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(schema), Value::Array(part)) => schema.extend(part),
        (schema @ Value::Null, part) => *schema = part,
        _ => {}
    }
}

/// Makes each variant of a tagged enum a component named after its title, which generated clients use as a class name.
fn name_variants(components: &mut Schemas) {
    let mut named = Schemas::new();
    for choice in components.values_mut().filter_map(|schema| schema.get_mut("oneOf")) {
        let variants = choice.as_array().into_iter().flatten().flat_map(split_by_target);
        let references = variants.map(|(name, mut variant)| {
            for (_, tag) in entries(&mut variant["properties"]) {
                merge(tag, json!({"description": "Selects this variant."}));
            }
            named.insert(name.clone(), variant);
            json!({"$ref": format!("{SCHEMAS}{name}")})
        });
        *choice = references.collect();
    }
    components.extend(named);
}

/// The name and schema of a variant. One that takes either a `user` or an `address` becomes two.
fn split_by_target(variant: &Value) -> Vec<(String, Value)> {
    let mut variant = variant.clone();
    let title = remove(&mut variant, "title");
    let title = title.as_ref().and_then(Value::as_str).unwrap_or_default();
    if variant["properties"]["address"].is_null() {
        return vec![(title.to_owned(), variant)];
    }
    let targets = [("User", "user", "address"), ("Address", "address", "user")];
    Vec::from(targets.map(|(suffix, target, other)| {
        let mut variant = variant.clone();
        remove(&mut variant["properties"], other);
        remove(&mut variant["properties"][target], "nullable");
        merge(&mut variant, json!({"required": [target]}));
        (format!("{title}{suffix}"), variant)
    }))
}

/// Requests reject unknown fields and treat null as absent. Responses may gain fields, and omit an optional field
/// instead of sending null; an `Option` that is always sent is marked `#[schema(required)]`.
fn complete_object(schema: &mut Value, in_requests: bool, in_responses: bool) {
    let mut required = schema["required"].as_array().cloned().unwrap_or_default();
    let Some(properties) = schema.get_mut("properties") else { return };
    for (name, field) in entries(properties) {
        // `#[serde(default)]` on a struct affects only reading: its fields are always written.
        if remove(field, "default").is_some() && !in_requests {
            required.push(json!(name));
        }
        // A pattern limits what clients should send; stored values need not match it.
        if let Some(items) = field.get_mut("items").filter(|_| !in_requests) {
            remove(items, "pattern");
        }
        let is_option = remove(field, "nullable").is_some();
        let allows_null = if required.contains(&json!(name)) { is_option } else { in_requests };
        if allows_null {
            let description = remove(field, "description");
            *field = json!({"anyOf": [field, {"type": "null"}], "description": description});
        }
    }
    schema["required"] = json!(required);
    remove(schema, "additionalProperties");
    if !in_responses {
        schema["additionalProperties"] = json!(false);
    }
}

/// Adds the names of all components that `value` refers to, directly or through others.
fn collect_references(value: &Value, components: &Schemas, found: &mut BTreeSet<String>) {
    if let Some(name) = reference(value)
        && found.insert(name.to_owned())
    {
        collect_references(&components[name], components, found);
    }
    let fields = value.as_object().into_iter().flat_map(Map::values);
    for inner in fields.chain(value.as_array().into_iter().flatten()) {
        collect_references(inner, components, found);
    }
}

fn reference(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.strip_prefix(SCHEMAS)
}

fn entries(object: &mut Value) -> impl Iterator<Item = (&str, &mut Value)> {
    object.as_object_mut().into_iter().flatten().map(|(key, value)| (key.as_str(), value))
}

fn remove(object: &mut Value, key: &str) -> Option<Value> {
    object.as_object_mut()?.remove(key)
}
