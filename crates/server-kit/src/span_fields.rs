//! The fields of a span, kept for the log lines inside it.
//!
//! Every request has spans, and few have a log line. So the fields are only appended to one string, as members of a JSON
//! object. The formatter of `tracing-subscriber` builds a map for each span, and parses its text again for each later field.

use std::fmt::{self, Write as _};

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{FormatFields, Writer};

/// Writes `"name":value,` for each field.
pub(crate) struct SpanFields;

impl SpanFields {
    /// Of a field that was recorded twice, the later value stays.
    pub fn parse(written: &str) -> Map<String, Value> {
        let members = written.trim_end_matches([',', ' ']);
        serde_json::from_str(&format!("{{{members}}}")).unwrap_or_default()
    }
}

impl<'w> FormatFields<'w> for SpanFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut members = Members { writer, result: Ok(()) };
        fields.record(&mut members);
        members.result
    }
}

struct Members<'w> {
    writer: Writer<'w>,
    result: fmt::Result,
}

impl Members<'_> {
    fn put(&mut self, field: &Field, value: &dyn fmt::Display) {
        // These fields are only for collectors of traces.
        if self.result.is_ok() && !field.name().starts_with("otel.") {
            self.result = write!(self.writer, "{}:{value},", Quoted(field.name()));
        }
    }
}

impl Visit for Members<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, &Quoted(format_args!("{value:?}")));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, &Quoted(value));
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, &value);
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, &value);
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, &Value::from(value));
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, &value);
    }
}

/// Displays as a JSON string.
struct Quoted<T>(T);

impl<T: fmt::Display> fmt::Display for Quoted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"")?;
        write!(Escaper(&mut *f), "{}", self.0)?;
        f.write_str("\"")
    }
}

struct Escaper<'a, 'f>(&'a mut fmt::Formatter<'f>);

impl fmt::Write for Escaper<'_, '_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some(at) = text.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
            write!(self.0, "{}\\u{:04x}", &text[..at], text.as_bytes()[at])?;
            text = &text[at + 1..];
        }
        self.0.write_str(text)
    }
}
