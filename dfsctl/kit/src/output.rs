//! What commands print: text for people, or one JSON document. Results go to standard output, errors and notes to
//! standard error.

use std::io::{IsTerminal, Write};

use dfs_client::Progress;
use serde::Serialize;
use tool_kit::{ProgressGuard, Reporter};

use crate::error::CliError;
use crate::format::printable;
use crate::progress::Bar;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Format {
    #[default]
    Text,
    Json,
}

/// When text is coloured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Colour {
    #[default]
    Auto,
    Always,
    Never,
}

impl Colour {
    /// Whether to colour standard output. `auto` follows no-color.org and knows terminals without colours.
    pub fn wanted(self) -> bool {
        let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        match self {
            Colour::Always => true,
            Colour::Never => false,
            Colour::Auto => std::io::stdout().is_terminal() && !set("NO_COLOR") && !dumb,
        }
    }
}

/// Where a command's answer goes. Cheap to copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Output {
    pub format: Format,
    /// Print only results and errors, no notes and no progress.
    pub quiet: bool,
}

impl Output {
    pub fn new(format: Format, quiet: bool) -> Self {
        Self { format, quiet }
    }

    pub fn is_json(&self) -> bool {
        self.format == Format::Json
    }

    /// Prints a result: `value` as one line of JSON, or what `text` makes.
    pub fn result<T: Serialize>(&self, value: &T, text: impl FnOnce() -> String) -> Result<(), CliError> {
        match self.format {
            Format::Json => self.line(&json(value)?),
            Format::Text => {
                let text = text();
                if text.is_empty() { Ok(()) } else { self.line(&text) }
            }
        }
    }

    /// Prints one line to stdout. A reader that went away ends the command quietly.
    pub fn line(&self, text: &str) -> Result<(), CliError> {
        let mut stdout = std::io::stdout().lock();
        writeln!(stdout, "{text}").map_err(|error| CliError::io("writing to standard output", error))
    }

    /// A remark for people, on stderr.
    pub fn note(&self, text: impl AsRef<str>) {
        if !self.quiet && !self.is_json() {
            eprintln!("{}", text.as_ref());
        }
    }

    /// Says on stderr that the command may not do what was meant: a line of text, or a JSON object.
    pub fn warning(&self, text: impl AsRef<str>) {
        let text = text.as_ref();
        if self.quiet {
            return;
        }
        let line = match self.format {
            Format::Json => serde_json::json!({ "warning": text }).to_string(),
            Format::Text => format!("warning: {}", printable(text)),
        };
        // If the terminal was closed, nobody can read it.
        let _ = writeln!(std::io::stderr(), "{line}");
    }

    /// Prints an error to stderr: `dfsctl: ...`, or a JSON object.
    pub fn error(&self, error: &CliError) {
        let text = if self.is_json() {
            let steps = error.advice.iter().flat_map(|advice| advice.steps.clone());
            let steps: Vec<_> = steps.map(admin_json::RemedyStep::from).collect();
            let value = serde_json::json!({
                "error": {
                    "code": error.code,
                    "reason": error.reason(),
                    "message": error.message,
                    "hint": error.hint,
                    "steps": steps,
                    "exit": error.exit.code(),
                }
            });
            value.to_string()
        } else {
            // Both may have names from other users in them. Only a hint has line breaks of our own.
            let mut text = format!("dfsctl: {}", printable(&error.message));
            if let Some(hint) = &error.hint {
                text += &format!("\n  {}", hint.split('\n').map(printable).collect::<Vec<_>>().join("\n"));
            }
            if dfs_types::ErrorCode::from_word(error.code).is_some() {
                text += &format!("\n  ({code}: `dfsctl explain {code}` says more)", code = error.code);
            }
            text
        };
        // If the terminal was closed, nobody can read it.
        let _ = writeln!(std::io::stderr(), "{text}");
    }

    /// Whether progress may be drawn.
    pub fn draws_progress(&self) -> bool {
        !self.quiet && !self.is_json() && std::io::stderr().is_terminal()
    }
}

impl Reporter for Output {
    fn note(&self, text: &str) {
        Output::note(self, text);
    }

    fn warning(&self, text: &str) {
        Output::warning(self, text);
    }

    fn follow(&self, progress: &Progress, files: Option<u64>) -> ProgressGuard {
        Box::new(Bar::follow(*self, progress, files))
    }
}

fn json<T: Serialize>(value: &T) -> Result<String, CliError> {
    serde_json::to_string(value).map_err(|error| CliError::failed(format!("cannot write JSON: {error}")))
}
