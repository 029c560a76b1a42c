//! The reason of an error, and its remedy as data. docs/reference/reasons.md lists the words.
//!
//! They are strings and no enums, because a client must pass on those of a newer server, and because a new one then changes only
//! the crate that uses it.

use crate::{DfsError, ErrorCode};

/// One step of a remedy. Steps are taken in their order, each only if its condition holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// A stable word, such as `resume_node`.
    pub action: String,
    /// The servers, buckets or users that the action names.
    pub targets: Vec<String>,
    /// A stable word for what only the operator can know, such as `disk_lost`. Empty: always.
    pub condition: String,
    /// The server's wording, for a client that does not know the action. Errors have it in their message instead.
    pub text: String,
}

impl Step {
    pub fn new(action: &str, targets: &[&str]) -> Self {
        let targets = targets.iter().map(|target| (*target).to_owned()).collect();
        Self { action: action.to_owned(), targets, ..Self::default() }
    }

    /// What only a person can do or judge.
    pub fn manual(text: impl Into<String>) -> Self {
        Self::new("manual", &[]).worded(text)
    }

    pub fn only_if(self, condition: impl Into<String>) -> Self {
        Self { condition: condition.into(), ..self }
    }

    pub fn worded(self, text: impl Into<String>) -> Self {
        Self { text: text.into(), ..self }
    }
}

/// What an error tells a program beside its code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advice {
    /// Empty if the code says it all.
    pub reason: String,
    /// The message without the words of the remedy. Empty if it has none.
    pub summary: String,
    pub steps: Vec<Step>,
}

impl DfsError {
    /// A stable word for the cause. It is that of the code, unless the code has causes that callers tell apart.
    pub fn reason(&self) -> String {
        let reason = self.advice().reason;
        if reason.is_empty() { self.code.as_str().to_owned() } else { reason }
    }

    pub fn with_reason(mut self, reason: &str) -> Self {
        self.set_advice(Advice { reason: reason.to_owned(), ..self.advice() });
        self
    }

    /// Appends `wording` to the message as it is, so it begins with its punctuation. It says in dfsctl's terms what `steps` say.
    pub fn with_remedy(mut self, wording: impl AsRef<str>, steps: impl IntoIterator<Item = Step>) -> Self {
        let mut advice = self.advice();
        if advice.summary.is_empty() {
            advice.summary.clone_from(&self.message);
        }
        advice.steps.extend(steps);
        self.set_advice(advice);
        self.message.push_str(wording.as_ref());
        self
    }

    pub fn advice(&self) -> Advice {
        if self.code == ErrorCode::Inconsistent {
            return Advice::default();
        }
        decode(&self.row).unwrap_or_default()
    }

    /// Released programs build a `DfsError` from all its fields, so it cannot gain one. The advice is packed into `row`, which only
    /// `inconsistent` uses otherwise. That code therefore has no advice.
    pub fn set_advice(&mut self, mut advice: Advice) {
        if advice.reason == self.code.as_str() {
            advice.reason.clear();
        }
        if self.code != ErrorCode::Inconsistent {
            self.row = if advice == Advice::default() { Vec::new() } else { encode(&advice) };
        }
    }
}

/// Neither byte occurs in UTF-8. The packed form never leaves the process.
const BETWEEN_FIELDS: u8 = 0xfe;
const BETWEEN_RECORDS: u8 = 0xff;

fn encode(advice: &Advice) -> Vec<u8> {
    let mut records = vec![[advice.reason.as_bytes(), advice.summary.as_bytes()].join(&BETWEEN_FIELDS)];
    for step in &advice.steps {
        let fields = [&step.action, &step.condition, &step.text].into_iter().chain(&step.targets);
        records.push(fields.map(String::as_bytes).collect::<Vec<_>>().join(&BETWEEN_FIELDS));
    }
    records.join(&BETWEEN_RECORDS)
}

fn decode(packed: &[u8]) -> Option<Advice> {
    let mut records = packed.split(|byte| *byte == BETWEEN_RECORDS).map(|record| {
        record.split(|byte| *byte == BETWEEN_FIELDS).map(|field| String::from_utf8_lossy(field).into_owned())
    });
    let mut head = records.next()?;
    let steps = records.map(|mut fields| {
        let (action, condition, text) = (fields.next()?, fields.next()?, fields.next()?);
        Some(Step { action, condition, text, targets: fields.collect() })
    });
    Some(Advice { reason: head.next()?, summary: head.next()?, steps: steps.collect::<Option<_>>()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_keeps_any_text_and_follows_the_context() {
        let steps = [Step::new("a", &["", "\0ÿ\u{fffe}"]).only_if("b"), Step::manual("c")];
        let error = DfsError::new(ErrorCode::NotFound, "gone");
        assert_eq!(error.reason(), "not_found");
        let error = error.with_remedy(": do it", steps.clone()).with_reason("why").context("x");
        assert_eq!(error.message, "x: gone: do it");
        let expected = Advice { reason: "why".into(), summary: "x: gone".into(), steps: steps.into() };
        assert_eq!(error.advice(), expected);
    }

    #[test]
    fn the_key_of_an_inconsistent_row_is_no_advice() {
        let row = vec![b'a', BETWEEN_FIELDS, b'b'];
        let error = DfsError { row: row.clone(), ..DfsError::new(ErrorCode::Inconsistent, "bad") };
        let error = error.with_reason("why").context("x");
        assert_eq!((error.reason().as_str(), error.row), ("inconsistent", row));
    }
}
