//! What `dfsctl bucket` says about a change of redundancy: the estimate before it, and its progress.

use std::time::{Duration, Instant};

use dfs_client::{Client, ErrorCode, Policy, v1};
use serde_json::{Value, json};

use crate::error::Exit;
use crate::{CliError, Context, format, table};

const POLL: Duration = Duration::from_millis(500);
/// Between two lines of progress.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// Without progress for so long, a wait ends if the cluster names an obstacle.
const STALLED: Duration = Duration::from_secs(60);
/// Parts of the cluster's versions that `bucket show` reads to find the bucket's waiting chunks.
const PARTS_TO_SHOW: usize = 8;

/// `4+2` or `3 copies`.
pub fn redundancy(policy: Option<v1::Policy>) -> String {
    match (policy.and_then(|policy| policy.erasure()), Policy::resolved(policy).target) {
        (Some(code), _) => code.to_string(),
        (None, 1) => "1 copy".to_owned(),
        (None, count) => format!("{count} copies"),
    }
}

pub fn warn(estimate: Option<&v1::PolicyEstimate>, context: &Context) {
    for warning in estimate.into_iter().flat_map(|estimate| &estimate.warnings) {
        context.output.note(format::printable(warning));
    }
}

/// The cluster takes any number of copies, because more chunk servers may come. Those who may not look at the nodes hear nothing.
pub async fn note_too_few_nodes(client: &Client, policy: Option<v1::Policy>, context: &Context) {
    let Ok(list) = client.nodes().await else { return };
    let is_up = |node: &&v1::NodeInfo| matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect);
    let up = list.nodes.iter().filter(is_up).count();
    if let Some(text) = too_few_nodes(Policy::resolved(policy), up) {
        context.output.note(text);
    }
}

/// What follows if so many chunk servers are up. `None` if they are enough.
fn too_few_nodes(policy: Policy, up: usize) -> Option<String> {
    let (target, min_ack) = (policy.target as usize, policy.min_ack as usize);
    let follows = if up < min_ack {
        format!("a file of more than 16 KiB can only be put when {min_ack} are up, or with a lower --min-ack")
    } else {
        "files lack copies until there are more".to_owned()
    };
    (up < target).then(|| format!("{target} copies are wanted, and {up} chunk servers are up: {follows}"))
}

pub fn show_estimate(name: &str, estimate: &v1::PolicyEstimate, context: &Context) -> Result<(), CliError> {
    warn(Some(estimate), context);
    let value = json!({
        "name": name,
        "dry_run": true,
        "target": Policy::resolved(estimate.policy).target,
        "erasure": estimate.policy.and_then(|policy| policy.erasure()).map(|code| code.to_string()),
        "bytes_now": estimate.bytes_now,
        "bytes_after": estimate.bytes_after,
        "nodes_may_fail": estimate.nodes_may_fail,
        "domains_may_fail": estimate.domains_may_fail,
        "warnings": estimate.warnings,
    });
    context.output.result(&value, || {
        let (now, after) = (format::size(estimate.bytes_now), format::size(estimate.bytes_after));
        let (nodes, domains) = (estimate.nodes_may_fail, estimate.domains_may_fail);
        let rows = [
            ("dry run", format!("nothing was changed; {name} would get {}", redundancy(estimate.policy))),
            ("on disk", format!("about {now} now, {after} afterwards, if its files are large")),
            ("may fail", format!("chunk servers: {nodes}; or failure domains: {domains}")),
        ];
        table::fields(rows.map(|(name, says)| [name.to_owned(), says]))
    })
}

pub fn obstacle_text(obstacle: &v1::CodingObstacle) -> String {
    format::printable(&format!("{}: {}", obstacle.message, obstacle.remedy))
}

pub fn obstacles_json(obstacles: &[v1::CodingObstacle]) -> Value {
    obstacles.iter().map(|one| json!(admin_json::CodingObstacle::from(one))).collect()
}

/// Chunks that wait to be encoded or decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Backlog {
    Exactly(u64),
    AtLeast(u64),
    /// Which of them are the bucket's is not known.
    OfCluster(u64),
}

impl Backlog {
    /// What the bucket's own message says.
    pub fn of_cluster(bucket: &v1::Bucket) -> Self {
        Self::OfCluster(bucket.chunks_to_recode)
    }

    /// Looks for the bucket's own chunks, and adds what is in their way to its obstacles.
    pub async fn of_bucket(client: &Client, bucket: &mut v1::Bucket) -> Result<Self, CliError> {
        Self::scan(client, bucket, &mut String::new(), PARTS_TO_SHOW).await
    }

    /// Buckets can share chunks, so the cluster keeps no count for each. This reads the bucket's versions from `cursor` on, and
    /// leaves it at the first part that has waiting chunks.
    async fn scan(
        client: &Client,
        bucket: &mut v1::Bucket,
        cursor: &mut String,
        parts: usize,
    ) -> Result<Self, CliError> {
        if bucket.chunks_to_recode == 0 {
            return Ok(Self::Exactly(0));
        }
        for _ in 0..parts {
            let part = match client.check_copies(std::slice::from_ref(&bucket.name), cursor).await {
                Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Overloaded) => {
                    break;
                }
                part => part?,
            };
            let Some(count) = part.chunks_to_recode else { break };
            for obstacle in part.coding_obstacles {
                if !bucket.coding_obstacles.contains(&obstacle) {
                    bucket.coding_obstacles.push(obstacle);
                }
            }
            if part.next_cursor.is_empty() {
                return Ok(Self::Exactly(count));
            } else if count > 0 {
                return Ok(Self::AtLeast(count));
            }
            *cursor = part.next_cursor;
        }
        Ok(Self::of_cluster(bucket))
    }
}

/// How far the stored files are. None: nothing is being converted.
pub fn progress(bucket: &v1::Bucket, backlog: Backlog) -> Option<String> {
    let files = bucket.conversion.as_ref().map(|conversion| {
        let done = match conversion.files {
            0 => "counting the stored files".to_owned(),
            files => format!("{} of {files} stored files looked at", conversion.files_done),
        };
        format!("to {}: {done}", redundancy(bucket.policy))
    });
    let chunks = match backlog {
        Backlog::Exactly(0) | Backlog::OfCluster(0) => None,
        Backlog::Exactly(count) => Some(format!("{count} chunks")),
        Backlog::AtLeast(count) => Some(format!("at least {count} chunks")),
        Backlog::OfCluster(count) => Some(format!("{count} chunks of the cluster")),
    };
    let chunks = chunks.map(|chunks| format!("{chunks} wait to be encoded or decoded"));
    [files, chunks].into_iter().flatten().reduce(|files, chunks| format!("{files}; {chunks}"))
}

/// The bucket, once nothing of it is being converted.
///
/// # Errors
/// If nothing has moved for a minute, and the cluster says why.
pub async fn wait(
    client: &Client,
    mut bucket: v1::Bucket,
    context: &Context,
) -> Result<v1::Bucket, CliError> {
    let (mut last, mut changed, mut noted) = (String::new(), Instant::now(), None::<Instant>);
    let mut told: Vec<String> =
        bucket.estimate.iter().flat_map(|estimate| estimate.warnings.clone()).collect();
    let (mut cursor, mut in_cluster) = (String::new(), bucket.chunks_to_recode);
    loop {
        // Until all files have the new policy, chunks behind the cursor may begin to wait.
        let backlog = if bucket.conversion.is_some() {
            cursor.clear();
            Backlog::Exactly(0)
        } else {
            Backlog::scan(client, &mut bucket, &mut cursor, usize::MAX).await?
        };
        let Some(text) = progress(&bucket, backlog) else {
            // The last chunks may have been converted since the bucket was read.
            return Ok(client.bucket(&bucket.name).await?);
        };
        let obstacles: Vec<String> = bucket.coding_obstacles.iter().map(obstacle_text).collect();
        for obstacle in obstacles.iter().filter(|obstacle| !told.contains(obstacle)) {
            context.output.warning(format!("the conversion waits: {obstacle}"));
        }
        // A failure may be that of another bucket's chunk, so then the progress of the whole cluster counts.
        let only_fails = bucket.coding_obstacles.iter().all(|obstacle| obstacle.code == "conversion_fails");
        let others_move =
            std::mem::replace(&mut in_cluster, bucket.chunks_to_recode) > bucket.chunks_to_recode;
        if text != last || (only_fails && others_move) {
            changed = Instant::now();
            if noted.is_none_or(|noted| noted.elapsed() >= NOTE_INTERVAL) {
                context.output.note(&text);
                noted = Some(changed);
            }
            last = text;
        } else if changed.elapsed() >= STALLED {
            if !obstacles.is_empty() {
                return Err(stalled(&bucket.name, &text, &obstacles));
            }
            context.output.warning(format!(
                "{text}, with no progress for a minute. Other conversions or repair may come first: `dfsctl cluster status`"
            ));
            changed = Instant::now();
        }
        told = obstacles;
        tokio::time::sleep(POLL).await;
        bucket = client.bucket(&bucket.name).await?;
    }
}

fn stalled(name: &str, progress: &str, obstacles: &[String]) -> CliError {
    CliError {
        exit: Exit::Unavailable,
        code: "conversion_stalled",
        message: format!("the conversion of {name} stands still ({progress}): {}", obstacles.join(". ")),
        hint: Some(format!(
            "the setting is changed, and the conversion goes on once it can: `dfsctl bucket show {name}`"
        )),
        advice: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five copies on three nodes were taken without a word, and then no large file could be put.
    #[test]
    fn more_copies_than_nodes_are_remarked_on() {
        let says = |target, min_ack, up| too_few_nodes(Policy { target, min_ack }, up);
        assert_eq!((says(3, 2, 3), says(1, 1, 1)), (None, None));
        assert!(says(5, 4, 3).unwrap().contains("when 4 are up"));
        assert!(says(5, 3, 3).unwrap().contains("lack copies until there are more"));
    }
}
