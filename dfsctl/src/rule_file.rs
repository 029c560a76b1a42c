//! `--from-file` of `bucket lifecycle` and `bucket cors`. [`s3_protocol::rule_file`] knows the formats.

use std::path::Path;

use crate::{CliError, text_file};

/// `file`: a path, also after `file://` as for the AWS CLI, or `-` for standard input.
pub(crate) fn path_of(file: &Path) -> &Path {
    match file.to_str() {
        Some("-") => Path::new("/dev/stdin"),
        Some(text) => Path::new(text.strip_prefix("file://").unwrap_or(text)),
        None => file,
    }
}

pub(crate) fn read<R>(
    file: &Path,
    parse: impl FnOnce(&str) -> Result<Vec<R>, String>,
) -> Result<Vec<R>, CliError> {
    let file = path_of(file);
    parse(&text_file::read_not_blank(file, "rules in JSON or XML")?).map_err(|why| {
        CliError::usage(format!("{} cannot be used: {why}", file.display())).with_hint("no rule was changed")
    })
}
