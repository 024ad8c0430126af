//! A line of the log as one JSON object, each key once.
//!
//! In: events and the spans they are in. Out: `timestamp`, `level`, `target`, the event's fields beside
//! them, and the innermost span as `span`. A field that is named like one of these gets a `_` at its end:
//! of a key that stands twice collectors keep either one.

use std::fmt;

use serde_json::Value;
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{
    fmt::{
        FmtContext, FormatEvent, FormatFields, FormattedFields,
        format::Writer,
        time::{FormatTime, SystemTime},
    },
    registry::LookupSpan,
};

/// The keys that every line has, and that of a span.
const OWN_KEYS: [&str; 4] = ["timestamp", "level", "target", "span"];

/// The place of `target` in a line.
const TARGET: usize = 2;

/// Writes events as JSON. Spans must be recorded with `JsonFields`.
pub(super) struct JsonLines;

impl<S, F> FormatEvent<S, F> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    F: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, F>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut now = String::new();
        SystemTime.format_time(&mut Writer::new(&mut now))?;
        let meta = event.metadata();
        let mut line = Line(Vec::new());
        line.0.push(("timestamp".to_owned(), now.into()));
        line.0.push(("level".to_owned(), meta.level().as_str().into()));
        line.0.push(("target".to_owned(), meta.target().into()));
        event.record(&mut line);
        if let Some(span) = context.lookup_current() {
            let fields = span.extensions().get::<FormattedFields<F>>().map(|f| f.fields.clone());
            let fields = fields.and_then(|fields| serde_json::from_str(&fields).ok());
            let mut fields: serde_json::Map<_, _> = fields.unwrap_or_default();
            fields.insert("name".to_owned(), span.name().into());
            line.0.push(("span".to_owned(), fields.into()));
        }
        let mut separator = '{';
        for (key, value) in &line.0 {
            write!(writer, "{separator}{}:{value}", Value::from(key.as_str()))?;
            separator = ',';
        }
        writeln!(writer, "}}")
    }
}

/// The keys and values of a line, in order.
struct Line(Vec<(String, Value)>);

impl Line {
    fn put(&mut self, field: &Field, value: Value) {
        // Lines of libraries that use the crate `log` carry their target in a field.
        match field.name() {
            "log.target" => return self.0[TARGET].1 = value,
            name if name.starts_with("log.") => return,
            _ => {}
        }
        let mut key = field.name().trim_start_matches("r#").to_owned();
        while OWN_KEYS.contains(&key.as_str()) || self.0.iter().any(|(taken, _)| *taken == key) {
            key.push('_');
        }
        self.0.push((key, value));
    }
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io,
        sync::{Arc, Mutex},
    };

    use tracing_subscriber::{fmt::format::JsonFields, layer::SubscriberExt as _};

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn json_lines_have_each_key_once() {
        let written = Written::default();
        let writer = written.clone();
        let lines = tracing_subscriber::fmt::layer()
            .event_format(JsonLines)
            .fmt_fields(JsonFields::new())
            .with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry().with(lines);
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("room", room = "live/c", epoch = 7).entered();
            tracing::warn!(level = 3, target = "x\"y", span = true, at = 1.5, "what\nhappened");
        });
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        assert_eq!(text.matches('\n').count(), 1, "{text}");
        assert_eq!(text.matches("\"level\":").count(), 1, "{text}");
        let line: Value = serde_json::from_str(&text).unwrap();
        for (key, value) in [
            ("level", "WARN".into()),
            ("level_", 3.into()),
            ("target_", "x\"y".into()),
            ("span_", true.into()),
            ("at", 1.5.into()),
            ("message", "what\nhappened".into()),
            ("span", serde_json::json!({"name": "room", "room": "live/c", "epoch": 7})),
        ] {
            assert_eq!(line[key], value, "{key} in {text}");
        }
    }
}
