//! Spans as an `ExportTraceServiceRequest` of OTLP, in its JSON encoding. Pure.
//!
//! In: a node's finished spans with their ids. Out: the body of one request. As OTLP/HTTP specifies, ids are
//! hexadecimal, enums are numbers and 64-bit integers are strings.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use wire::{
    NodeId, Region,
    trace::{FinishedSpan, SpanIds},
};

const SPAN_KIND_INTERNAL: u8 = 1;
const STATUS_CODE_ERROR: u8 = 2;

/// The request that exports `spans` of a node.
pub(super) fn request(node: &NodeId, region: &Region, spans: &[(SpanIds, FinishedSpan)]) -> Value {
    let resource = [
        attribute("service.name", "tidewater"),
        attribute("service.version", env!("CARGO_PKG_VERSION")),
        attribute("service.instance.id", node.as_str()),
        attribute("cloud.region", region.as_str()),
    ];
    let spans: Vec<_> = spans.iter().map(|(ids, finished)| span(*ids, finished)).collect();
    json!({"resourceSpans": [{
        "resource": {"attributes": resource},
        "scopeSpans": [{"scope": {"name": "tidewater"}, "spans": spans}],
    }]})
}

fn span(ids: SpanIds, span: &FinishedSpan) -> Value {
    let start = span.start.duration_since(UNIX_EPOCH).unwrap_or_default();
    let time = |after: Duration| (start + after).as_nanos().to_string();
    let mut attributes = vec![attribute("tidewater.room", span.room.as_str())];
    attributes.extend(span.epoch.map(|epoch| attribute("tidewater.epoch", &epoch.to_string())));
    attributes.extend(span.attributes.iter().map(|(key, value)| attribute(key, value)));
    let event = |&(name, at): &(&str, Duration)| json!({"name": name, "timeUnixNano": time(at)});
    let status = match &span.error {
        Some(message) => json!({"code": STATUS_CODE_ERROR, "message": message}),
        None => json!({}),
    };
    json!({
        "traceId": format!("{:032x}", ids.trace),
        "spanId": format!("{:016x}", ids.span),
        "parentSpanId": ids.parent.map(|id| format!("{id:016x}")).unwrap_or_default(),
        "name": span.operation.name(),
        "kind": SPAN_KIND_INTERNAL,
        "startTimeUnixNano": time(Duration::ZERO),
        "endTimeUnixNano": time(span.duration),
        "attributes": attributes,
        "events": span.events.iter().map(event).collect::<Vec<_>>(),
        "status": status,
    })
}

fn attribute(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}
