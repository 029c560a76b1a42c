//! One thing that needs an operator.

use dfs_proto::v1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// `dfsctl cluster check` exits with 1.
    Problem,
    /// Shown everywhere, but `dfsctl cluster check` exits with 0.
    Warning,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// A stable word, for scripts and as a label of a metric.
    pub code: &'static str,
    pub severity: Severity,
    pub message: String,
    /// Commands stand between backticks.
    pub remedy: String,
}

impl Finding {
    pub fn problem(code: &'static str, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { code, severity: Severity::Problem, message: message.into(), remedy: remedy.into() }
    }

    pub fn warning(code: &'static str, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { code, severity: Severity::Warning, message: message.into(), remedy: remedy.into() }
    }
}

impl From<Finding> for v1::HealthFinding {
    fn from(finding: Finding) -> Self {
        let Finding { code, severity, message, remedy } = finding;
        Self { code: code.to_owned(), warning: severity == Severity::Warning, message, remedy }
    }
}
