//! Writes the smallest MaxMind DB: IPv4, one node, and a record for each half of the addresses.

use serde_json::{Value, json};

/// Zero bytes between the tree and the records.
const SEPARATOR: usize = 16;

pub(crate) fn database(lower_half: &Value, upper_half: &Value) -> Vec<u8> {
    let (lower, upper) = (encode(lower_half), encode(upper_half));
    let pointer = |offset: usize| ((1 + SEPARATOR + offset) as u32).to_be_bytes();
    let metadata = encode(&json!({
        "binary_format_major_version": 2, "binary_format_minor_version": 0, "build_epoch": 1, "ip_version": 4,
        "database_type": "Test", "description": {"en": "Test"}, "languages": ["en"], "node_count": 1, "record_size": 32,
    }));
    [
        &pointer(0)[..],
        &pointer(lower.len()),
        &[0; SEPARATOR],
        &lower,
        &upper,
        b"\xab\xcd\xefMaxMind.com",
        &metadata,
    ]
    .concat()
}

/// Values of up to 28 bytes or members, numbers of one byte.
fn encode(value: &Value) -> Vec<u8> {
    let field = |(key, value): (&String, &Value)| {
        let value = match (key.as_str(), value.as_u64()) {
            ("node_count", Some(number)) => vec![0xc1, number as u8],
            ("build_epoch", Some(number)) => vec![1, 2, number as u8],
            (_, Some(number)) => vec![0xa1, number as u8],
            _ => encode(value),
        };
        [encode(&json!(key)), value].concat()
    };
    match value {
        Value::String(text) => [&[0x40 | text.len() as u8], text.as_bytes()].concat(),
        Value::Array(all) => {
            [all.len() as u8, 4].into_iter().chain(all.iter().flat_map(encode)).collect()
        }
        Value::Object(all) => {
            [0xe0 | all.len() as u8].into_iter().chain(all.iter().flat_map(field)).collect()
        }
        other => unreachable!("{other} is in no record of the tests"),
    }
}
