//! Prints the result of a command on many files, and turns its failures into an exit code.

use serde::Serialize;
pub(crate) use tool_kit::batch::*;

use crate::{CliError, Exit, Output, format};

/// So many failures are printed one by one. The rest are only counted.
const MAX_PRINTED: usize = 20;

/// One JSON object with the fields of both.
#[derive(Serialize)]
pub(crate) struct Joined<A, B> {
    #[serde(flatten)]
    pub first: A,
    #[serde(flatten)]
    pub second: B,
}

pub(crate) trait PrintReport: Sized {
    /// Prints it and turns failures into the command's exit code. `verb`: "put", "fetched".
    fn finish(self, output: Output, verb: &str) -> Result<(), CliError> {
        self.finish_with(output, verb, ())
    }

    /// The same, with the fields of `more` in its JSON.
    fn finish_with(self, output: Output, verb: &str, more: impl Serialize) -> Result<(), CliError>;

    /// Prints what failed, and turns it into the command's exit code. For commands that print their result themselves.
    fn outcome(&self, output: Output, verb: &str) -> Result<(), CliError>;
}

impl<F: Serialize> PrintReport for Report<F> {
    fn finish_with(mut self, output: Output, verb: &str, more: impl Serialize) -> Result<(), CliError> {
        self.failed.sort_by(|a, b| a.path.cmp(&b.path));
        output.result(&Joined { first: &self, second: more }, || self.summary(verb))?;
        self.outcome(output, verb)
    }

    fn outcome(&self, output: Output, verb: &str) -> Result<(), CliError> {
        let Some(first) = self.failed.first() else { return Ok(()) };
        if !output.is_json() {
            for failure in self.failed.iter().take(MAX_PRINTED) {
                eprintln!("dfsctl: {}", format::printable(&format!("{}: {}", failure.path, failure.message)));
            }
        }
        let count = self.failed.len() + self.more_failed.unwrap_or(0);
        let more =
            if count > MAX_PRINTED { format!(" (the first {MAX_PRINTED} are named)") } else { String::new() };
        // Exit code 1 if a part was done. If nothing was, and always for the same reason, the code of that reason.
        let alike = self.done() == 0 && self.failed.iter().all(|failure| failure.exit == first.exit);
        let exit = if alike { first.exit } else { Exit::Failed };
        let mut error =
            CliError::failed(format!("{count} of {} not {verb}{more}", files((count + self.done()) as u64)));
        error.exit = exit;
        error.code = if alike { first.code } else { "partial" };
        error.hint = first.hint.clone().filter(|_| alike);
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_is_done_in_part_fails() {
        let failed = vec![Failure::new("b", CliError::usage("no"))];
        let report = Report { files: vec!["a"], failed, ..Report::default() };
        let error = report.finish(Output::new(crate::Format::Json, true), "put").unwrap_err();
        assert_eq!((error.exit, error.code), (Exit::Failed, "partial"));
    }
}
