//! The fields of a span, kept for the log lines inside it.
//!
//! Every request has spans, and few have a log line. So the fields are only appended to one string, as members of a JSON
//! object. The formatter of `tracing-subscriber` builds a map for each span, and parses its text again for each later field.

use std::cell::Cell;
use std::fmt::{self, Write as _};

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{FormatFields, Writer};

/// A longer scratch string is not kept.
const MAX_SCRATCH_BYTES: usize = 1024;

thread_local! {
    /// The fields are gathered here, because the span's own string would grow several times.
    static SCRATCH: Cell<String> = const { Cell::new(String::new()) };
}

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
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut members = Members { text: SCRATCH.try_with(Cell::take).unwrap_or_default(), result: Ok(()) };
        fields.record(&mut members);
        let Members { mut text, result } = members;
        result?;
        writer.write_str(&text)?;
        if text.capacity() <= MAX_SCRATCH_BYTES {
            text.clear();
            // This fails only while the thread ends.
            let _ = SCRATCH.try_with(|scratch| scratch.set(text));
        }
        Ok(())
    }
}

struct Members {
    text: String,
    result: fmt::Result,
}

impl Members {
    fn put(&mut self, field: &Field, value: impl FnOnce(&mut String) -> fmt::Result) {
        // These fields are only for collectors of traces.
        if self.result.is_ok() && !field.name().starts_with("otel.") {
            self.result = quote(&mut self.text, |name| name.write_str(field.name()));
            self.text.push(':');
            self.result = self.result.and(value(&mut self.text));
            self.text.push(',');
        }
    }
}

impl Visit for Members {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, |text| quote(text, |text| write!(text, "{value:?}")));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, |text| quote(text, |text| text.write_str(value)));
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, |text| write!(text, "{value}"));
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, |text| write!(text, "{value}"));
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, |text| write!(text, "{}", Value::from(value)));
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, |text| write!(text, "{value}"));
    }
}

/// Appends what `write` writes as a JSON string.
fn quote(text: &mut String, write: impl FnOnce(&mut Escaper<'_>) -> fmt::Result) -> fmt::Result {
    text.push('"');
    write(&mut Escaper(text))?;
    text.push('"');
    Ok(())
}

struct Escaper<'a>(&'a mut String);

impl fmt::Write for Escaper<'_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some(at) = text.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
            write!(self.0, "{}\\u{:04x}", &text[..at], text.as_bytes()[at])?;
            text = &text[at + 1..];
        }
        self.0.write_str(text)
    }
}
