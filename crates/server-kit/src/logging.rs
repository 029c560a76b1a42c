//! Logs: one JSON object a line (or plain text on request) to standard error or a file. The fields of
//! the spans around an event are on its line, so the `request_id` of a request is on all of its
//! lines, in every process it goes through, and its `trace_id` where traces are sent.
//!
//! Nothing here filters secrets. It need not, because the types of keys have no Debug and no Display.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormattedFields, MakeWriter};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use crate::span_fields::SpanFields;
use crate::systemd::Journal;
use crate::{LogFile, pinned_dir};

#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    #[default]
    Json,
    /// For people at a terminal.
    Plain,
}

#[derive(Clone, Debug)]
pub struct LogSettings {
    pub format: LogFormat,
    /// A level (`info`) or directives (`info,openraft=warn`).
    pub level: String,
    /// Appended to, created with mode 0600; standard error if `None`.
    pub file: Option<PathBuf>,
    /// On every line as `server`, such as `chunk-server/n1`.
    pub server: String,
}

#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("log level {level:?}: {reason}")]
    Level { level: String, reason: String },
    #[error("log file {}: {source}", file.display())]
    File { file: PathBuf, source: io::Error },
    #[error("logging was set up twice")]
    Twice,
}

/// Changes the level and the file of a process that logs already.
#[derive(Clone)]
pub struct LogHandle {
    set_filter: Arc<dyn Fn(EnvFilter) -> Result<(), String> + Send + Sync>,
    file: Option<Arc<LogFile>>,
}

impl LogHandle {
    pub fn reopen(&self) {
        self.file.iter().for_each(|file| file.reopen());
    }

    /// Takes effect with the next event. If `level` cannot be read, nothing changes.
    pub fn set_level(&self, level: &str) -> Result<(), LogError> {
        (self.set_filter)(filter(level)?)
            .map_err(|reason| LogError::Level { level: level.to_owned(), reason })
    }
}

fn filter(level: &str) -> Result<EnvFilter, LogError> {
    let refused = |reason| LogError::Level { level: level.to_owned(), reason };
    // `EnvFilter` takes a word that is no level for the name of a module. Then nothing else is logged, not even errors.
    let mut words = level.split(',').filter(|part| !part.is_empty() && !part.contains(['=', '[']));
    if let Some(word) = words.find(|word| word.parse::<LevelFilter>().is_err()) {
        return Err(refused(format!(
            "{word:?} is none of error, warn, info, debug, trace and off (for one module, write h2=warn)"
        )));
    }
    EnvFilter::try_new(level).map_err(|error| refused(error.to_string()))
}

/// Whether this is a level, or directives.
pub fn check_level(level: &str) -> Result<(), LogError> {
    filter(level).map(|_| ())
}

/// Whether [`init`] would take these settings.
pub fn check(settings: &LogSettings) -> Result<(), LogError> {
    check_level(&settings.level)?;
    let Some(file) = &settings.file else { return Ok(()) };
    LogFile::check(file).map_err(|source| LogError::File { file: file.clone(), source })
}

/// Sets up logging for the process; once. Panics are logged too, as ERROR.
pub fn init(settings: &LogSettings) -> Result<LogHandle, LogError> {
    let filter = filter(&settings.level)?;
    let open =
        |path: &PathBuf| LogFile::open(path).map_err(|source| LogError::File { file: path.clone(), source });
    let file = settings.file.as_ref().map(open).transpose()?.map(Arc::new);
    let writer = match (file.clone(), Journal::find()) {
        (Some(file), _) => BoxMakeWriter::new(file),
        (None, Some(journal)) => BoxMakeWriter::new(journal),
        (None, None) => BoxMakeWriter::new(io::stderr),
    };
    let writer = NamedPaths { output: writer, format: settings.format };
    let twice = |_| LogError::Twice;
    let (filter, handle) = reload::Layer::new(filter);
    let lines: Box<dyn Layer<Registry> + Send + Sync> = match settings.format {
        LogFormat::Json => fmt::layer()
            .fmt_fields(SpanFields)
            .event_format(JsonLine { server: settings.server.clone() })
            .with_writer(writer)
            .boxed(),
        LogFormat::Plain => fmt::layer().with_ansi(false).with_writer(writer).boxed(),
    };
    let logs = tracing_subscriber::registry().with(lines.with_filter(filter));
    let (service, instance) = settings.server.split_once('/').unwrap_or((&settings.server, ""));
    let no_traces = match traces::layer(service, instance) {
        Ok(None) => logs.try_init().map(|()| None),
        Ok(Some(spans)) => logs.with(spans).try_init().map(|()| None),
        Err(reason) => logs.try_init().map(|()| Some(reason)),
    };
    if let Some(reason) = no_traces.map_err(twice)? {
        tracing::warn!("{reason}");
    }
    std::panic::set_hook(Box::new(|panic| {
        let place = panic.location().map_or_else(String::new, ToString::to_string);
        tracing::error!(place, "panic: {}", panic.payload_as_str().unwrap_or("not a text"));
    }));
    Ok(LogHandle {
        set_filter: Arc::new(move |new| handle.reload(new).map_err(|error| error.to_string())),
        file,
    })
}

/// Shows [pinned directories](pinned_dir) by the operator's paths, also in RocksDB's errors. Each write is one whole event.
struct NamedPaths<W> {
    output: W,
    format: LogFormat,
}

impl<'w, W: MakeWriter<'w>> MakeWriter<'w> for NamedPaths<W> {
    type Writer = NamedPaths<W::Writer>;

    fn make_writer(&'w self) -> Self::Writer {
        NamedPaths { output: self.output.make_writer(), format: self.format }
    }

    fn make_writer_for(&'w self, event: &Metadata<'_>) -> Self::Writer {
        NamedPaths { output: self.output.make_writer_for(event), format: self.format }
    }
}

impl<W: io::Write> io::Write for NamedPaths<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let escape = |path: String| match self.format {
            LogFormat::Plain => path,
            LogFormat::Json => {
                let quoted = Value::String(path).to_string();
                quoted[1..quoted.len() - 1].to_owned()
            }
        };
        let text = String::from_utf8_lossy(event);
        self.output.write_all(pinned_dir::shown_with(&text, escape).as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Formats an event as one flat JSON object: timestamp, level, server, target, message, then the
/// fields of the spans from the outermost in, then its own. Of two fields with one name the later one stays. A field that
/// has the name of one of the first four gets an underscore.
struct JsonLine {
    server: String,
}

impl<S> FormatEvent<S, SpanFields> for JsonLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, SpanFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let mut line = Map::new();
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        for span in context.event_scope().into_iter().flat_map(|scope| scope.from_root()) {
            let extensions = span.extensions();
            if let Some(written) = extensions.get::<FormattedFields<SpanFields>>() {
                line.extend(SpanFields::parse(&written.fields));
            }
        }
        event.record(&mut IntoMap(&mut line));
        for (name, value) in [
            ("timestamp", time.as_str()),
            ("level", event.metadata().level().as_str()),
            ("server", &self.server),
            ("target", event.metadata().target()),
        ] {
            if let Some(field) = line.insert(name.to_owned(), value.into()) {
                line.insert(format!("{name}_"), field);
            }
        }
        writeln!(writer, "{}", Value::Object(line))
    }
}

struct IntoMap<'a>(&'a mut Map<String, Value>);

impl IntoMap<'_> {
    fn put(&mut self, field: &Field, value: impl Into<Value>) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

impl Visit for IntoMap<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.put(field, format!("{value:?}"));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value);
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value);
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value);
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value);
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// `log_level = "inof"` was taken for the name of a module, and turned off all logs.
    #[test]
    fn a_misspelt_level_is_refused() {
        for level in ["info", "WARN", "off", "info,h2=warn", "info,openraft=off", "[request]=debug"] {
            check_level(level).unwrap();
        }
        for (level, named) in [("inof", "inof"), ("info,dbug", "dbug"), ("inof,openraft=off", "inof")] {
            let refused = check_level(level).unwrap_err().to_string();
            assert!(refused.contains(&format!("{named:?} is none of")), "{refused}");
        }
        assert!(check_level("h2=wran").is_err());
    }

    #[test]
    fn a_line_carries_the_fields_of_all_its_spans() {
        let lines = Lines::default();
        let sink = lines.clone();
        let subscriber = fmt()
            .fmt_fields(SpanFields)
            .event_format(JsonLine { server: "chunk-server/n1".into() })
            .with_writer(move || sink.clone())
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            let outer = tracing::info_span!("request", request_id = "r-1", path = "/x\n\"y").entered();
            let late = tracing::field::Empty;
            let inner =
                tracing::info_span!("store", chunk = 6, otel.name = "x", late, odd = f64::NAN).entered();
            inner
                .record("chunk", 7)
                .record("late", tracing::field::display("é\\\u{1}\","))
                .record("otel.name", "y");
            tracing::info!(bytes = 12, full = false, level = "debug", target = %"n3", "stored");
            drop((inner, outer));
        });
        let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
        assert_eq!(text.lines().count(), 1, "{text}");
        let line: Value = serde_json::from_str(&text).unwrap();
        for (name, want) in [
            ("level", Value::from("INFO")),
            ("level_", "debug".into()),
            ("target_", "n3".into()),
            ("server", "chunk-server/n1".into()),
            ("message", "stored".into()),
            ("request_id", "r-1".into()),
            ("path", "/x\n\"y".into()),
            ("chunk", 7.into()),
            ("late", "é\\\u{1}\",".into()),
            ("bytes", 12.into()),
            ("full", false.into()),
        ] {
            assert_eq!(line[name], want, "{name} in {text}");
        }
        assert!(line.get("otel.name").is_none(), "{text}");
        assert!(line["timestamp"].as_str().unwrap().ends_with('Z'));
    }
}
