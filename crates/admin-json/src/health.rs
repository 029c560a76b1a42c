//! Findings, the failures that the cluster survives, and how much it can still store.

use dfs_proto::v1;
use dfs_types::Step;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Dialect;

/// Something that needs an operator.
#[derive(Serialize, ToSchema)]
pub struct Finding {
    /// A stable word, for scripts.
    pub code: String,
    /// The code, or a more exact word if the code has several causes.
    pub reason: String,
    /// `problem` or `warning`.
    pub severity: &'static str,
    pub message: String,
    pub remedy: String,
    /// The remedy as data. Empty if the leader is of release 0.10.
    pub steps: Vec<RemedyStep>,
    /// When the leader first saw it. Null if that is unknown.
    #[schema(format = DateTime)]
    pub since: Option<String>,
    /// It may have begun before `since`, under another leader.
    pub may_be_older: bool,
}

/// A finding that is over. One that came back is listed once.
#[derive(Serialize, ToSchema)]
pub struct EndedFinding {
    pub code: String,
    pub reason: String,
    /// `problem` or `warning`.
    pub severity: &'static str,
    /// As it was last.
    pub message: String,
    /// When the leader first saw it.
    #[schema(format = DateTime)]
    pub since: Option<String>,
    /// It may have begun before `since`, under another leader.
    pub may_be_older: bool,
    #[schema(format = DateTime)]
    pub ended_at: String,
    /// How often it came between these two times.
    pub occurrences: u32,
}

/// Steps are taken in their order, each only if its condition holds.
#[derive(Serialize, ToSchema)]
pub struct RemedyStep {
    /// A stable word, such as `resume_node`.
    pub action: String,
    /// The servers, buckets or users that the action names.
    pub targets: Vec<String>,
    /// A stable word for what only the operator can know, such as `disk_lost`. Null: always.
    pub condition: Option<String>,
    /// Of a finding: the step in words, without its condition.
    pub text: Option<String>,
    /// The request that takes the step, if this API has one.
    pub request: Option<String>,
}

impl From<Step> for RemedyStep {
    fn from(Step { action, targets, condition, text }: Step) -> Self {
        let request = match (action.as_str(), &targets[..]) {
            ("show_node", [node]) => Some(format!("GET /nodes/{node}")),
            ("resume_worker", [worker]) => {
                Some(format!(r#"PUT /cluster/workers/{worker} {{"paused":false}}"#))
            }
            _ => None,
        };
        let [condition, text] = [condition, text].map(|words| Some(words).filter(|words| !words.is_empty()));
        Self { action, targets, condition, text, request }
    }
}

/// How many of one kind may fail at once with every chunk readable and a quorum of metadata servers left.
#[derive(Serialize, ToSchema)]
pub struct FailuresSurvived {
    pub disks: u32,
    pub machines: u32,
    /// Null if no chunk server has a zone.
    pub zones: Option<u32>,
    pub metadata_servers: u32,
}

/// How much can still be stored. The estimate errs on the low side.
#[derive(Serialize, ToSchema)]
pub struct StorableSpace {
    /// Of large files, with all their copies or shards.
    pub bytes: u64,
    /// Their copies, unless they get an erasure code.
    pub target: u32,
    /// Null: they get copies, also if the default is a code that cannot be placed now.
    pub erasure: Option<String>,
}

impl From<v1::StorableSpace> for StorableSpace {
    fn from(space: v1::StorableSpace) -> Self {
        let policy = space.policy.unwrap_or_default();
        Self {
            bytes: space.bytes,
            target: policy.target,
            erasure: policy.erasure().map(|code| code.to_string()),
        }
    }
}

impl From<&v1::HealthFinding> for Finding {
    fn from(finding: &v1::HealthFinding) -> Self {
        Self {
            code: finding.code.clone(),
            reason: if finding.reason.is_empty() { &finding.code } else { &finding.reason }.clone(),
            severity: if finding.warning { "warning" } else { "problem" },
            message: finding.message.clone(),
            remedy: finding.remedy.clone(),
            steps: finding.steps.iter().map(|step| Step::from(step.clone()).into()).collect(),
            since: Dialect::Rest.time_if_any(finding.since_unix_ms),
            may_be_older: finding.may_be_older,
        }
    }
}

impl From<&v1::HealthFinding> for EndedFinding {
    fn from(finding: &v1::HealthFinding) -> Self {
        let Finding { code, reason, severity, message, since, may_be_older, .. } = finding.into();
        let (ended_at, occurrences) = (Dialect::Rest.time(finding.ended_unix_ms), finding.occurrences);
        Self { code, reason, severity, message, since, may_be_older, ended_at, occurrences }
    }
}

impl From<v1::FailuresSurvived> for FailuresSurvived {
    fn from(survived: v1::FailuresSurvived) -> Self {
        let v1::FailuresSurvived { disks, machines, zones, metadata_servers } = survived;
        Self { disks, machines, zones, metadata_servers }
    }
}
