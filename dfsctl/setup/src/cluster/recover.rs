//! `dfsctl cluster recover` and `end-recovery`: make a working cluster out of the metadata servers that are left.

use std::time::{Duration, Instant};

use dfs_client::{Client, DfsError, ErrorCode, v1};
use serde_json::json;

use crate::{CliError, Context, Exit, format, table};

/// The server starts again on its new files, and is elected by itself.
const WAIT: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(500);

/// Make a working cluster out of the metadata servers that are left, when most are lost for good
///
/// Without --lost it only looks, and says which server would go on and what may be missing. It refuses while a
/// majority answers. If one of the others can be started again, do that instead: then nothing is missing.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl cluster recover                   (what is left, and what to do)\n  dfsctl cluster recover --lost m2,m3      (m2 and m3 will never come back)\n  dfsctl cluster members add m2 m2.example:8080    (then: a new server, or a wiped one)"
)]
pub(crate) struct RecoverArgs {
    /// The metadata servers that will never come back
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    lost: Vec<String>,
}

/// After a recovery: allow the cluster again to delete chunks that no file uses
///
/// Until then chunk servers keep everything, because a newer backup or the disk of a lost metadata server may
/// still turn up. `dfsctl cluster status` says how much that is. The command first waits until the chunks of all
/// chunk servers that are up are counted, and names those that are down.
#[derive(clap::Args, Debug)]
#[command(after_help = "Example: dfsctl cluster end-recovery")]
pub(crate) struct EndRecoveryArgs {}

/// A metadata server that answered, with its address.
struct Left {
    address: String,
    says: v1::SurveyResponse,
}

impl Left {
    fn last(&self) -> (u64, u64) {
        (self.says.last_log_term, self.says.last_log_index)
    }

    /// Members that do not answer it.
    fn silent(&self) -> Vec<String> {
        self.says.members.iter().filter(|member| !member.answers).map(|member| member.name.clone()).collect()
    }
}

pub async fn run(args: RecoverArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let best = most_advanced(&client).await?;
    if best.says.majority {
        let message = "a majority of the metadata servers answers: there is nothing to recover";
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(
            "`dfsctl cluster status` shows them; `dfsctl cluster members add NAME` brings one back",
        ));
    }
    if args.lost.is_empty() {
        return Err(look_only(&best, context)?);
    }
    let recovered = client.recover(&best.address, &args.lost).await?;
    let status = until_it_leads(&client, &best.says.name, recovered.position).await?;
    let value = json!({
        "recovered": true,
        "member": best.says.name,
        "lost": args.lost,
        "last_change": format::time(best.says.last_change_unix_ms),
        "files": status.files,
        "position": recovered.position,
    });
    context.output.result(&value, || done(&best, status.files))
}

/// Of the servers that answer, the one with the newest log.
async fn most_advanced(client: &Client) -> Result<Left, CliError> {
    let (mut left, mut failed) = (Vec::new(), None);
    for (address, says) in client.surveys().await {
        match says {
            Ok(says) => left.push(Left { address, says }),
            Err(error) => failed = Some(error.context(address)),
        }
    }
    // If one says that a majority answers it, that is so, even if we do not reach the others.
    match (left.into_iter().max_by_key(|left| (left.says.majority, left.last())), failed) {
        (Some(best), _) if !best.says.members.is_empty() => Ok(best),
        (_, Some(error)) => Err(CliError::from(error).with_hint(
            "no metadata server with data answers: start one that still has its data directory, or restore a backup",
        )),
        (_, None) => Err(CliError::failed("the metadata servers that answer are part of no cluster")
            .with_hint("restore a backup")),
    }
}

fn look_only(best: &Left, context: &Context) -> Result<CliError, CliError> {
    let (name, silent) = (&best.says.name, best.silent());
    let value = json!({
        "recovered": false,
        "member": name,
        "lost": silent,
        "last_change": format::time(best.says.last_change_unix_ms),
        "files": null,
        "position": null,
    });
    context.output.result(&value, || {
        let rows = best.says.members.iter().map(|member| {
            let last = match member.answers {
                true => format!("{} (term {})", member.last_log_index, member.last_log_term),
                false => "-".to_owned(),
            };
            let answers = if member.answers { "yes" } else { "no" };
            [member.name.clone(), answers.to_owned(), last, member.address.clone()]
        });
        let header = ["MEMBER", "ANSWERS", "LAST ENTRY", "ADDRESS"];
        format!("{}\n\n{}", table::table(header, &["ADDRESS"], rows), may_be_missing(best))
    })?;
    let message = format!("{} of {} members do not answer", silent.len(), best.says.members.len());
    Ok(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
        "start them if you can; if all of them are lost for good: dfsctl cluster recover --lost {}",
        silent.join(",")
    )))
}

fn may_be_missing(best: &Left) -> String {
    format!(
        "{} has the newest data of those that answer. Its last change is of {}: files that were written, changed or \
         deleted after that may be missing, old or back.",
        best.says.name,
        format::time(best.says.last_change_unix_ms)
    )
}

/// Whether the cluster answered, and does not take the caller for an administrator.
pub(super) fn is_denied(error: &DfsError) -> bool {
    matches!(error.code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied)
}

async fn until_it_leads(
    client: &Client,
    name: &str,
    position: u64,
) -> Result<v1::ClusterStatusResponse, CliError> {
    let deadline = Instant::now() + WAIT;
    loop {
        let error = match client.status().await {
            Ok(status) if status.position >= position => return Ok(status),
            Ok(_) => None,
            Err(error) if is_denied(&error) => {
                return Err(CliError::from(error).with_hint(format!(
                    "{name} is recovered, and its log has revoked your API key: with a valid one, add the other servers \
                     (`dfsctl cluster members add`)"
                )));
            }
            Err(error) => Some(error),
        };
        if Instant::now() > deadline {
            let why = error.map_or_else(String::new, |error| format!(": {}", error.message));
            return Err(CliError::failed(format!(
                "{name} accepted the recovery but does not lead after {} s{why}",
                WAIT.as_secs()
            ))
            .with_hint(format!("its log says why. If {name} does not run, start it")));
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn done(best: &Left, files: u64) -> String {
    let name = &best.says.name;
    // Also those that were not lost: the new cluster has one member.
    let others = best.says.members.iter().filter(|member| member.name != *name);
    let again: Vec<_> = others
        .map(|member| format!("  dfsctl cluster members add {} {}", member.name, member.address))
        .collect();
    format!(
        "{name} is a working cluster by itself, with {files} files. {}\n\n\
         It is the only copy of the metadata now. Add all others again, also those that still run. In the place of lost\n\
         ones, first start new servers with empty data directories:\n{}\n\n\
         Then `dfsctl cluster fsck` lists files whose content is incomplete. Chunk servers delete nothing until you say\n\
         `dfsctl cluster end-recovery`: do so when no disk of a lost server and no newer backup will turn up any more.",
        may_be_missing(best),
        again.join("\n"),
    )
}

pub async fn end(_: EndRecoveryArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let Some((open, down)) = until_counted(&client, context).await? else {
        let value = json!({ "ended": false, "kept_copies": 0, "kept_bytes": 0, "nodes_not_counted": [] });
        return context.output.result(&value, || "no recovery is open".to_owned());
    };
    context.set_interrupt_message(
        "interrupted; `dfsctl cluster status` says whether the recovery is still open",
    );
    client.end_recovery(open.position).await?;
    if !down.is_empty() {
        context.output.warning(format!(
            "not counted, because down: {}. When such a node is back, it keeps what files need and loses the rest; \
             `dfsctl cluster check` then says whether it lacks chunks",
            down.join(", ")
        ));
    }
    let value = json!({
        "ended": true,
        "kept_copies": open.kept_copies,
        "kept_bytes": open.kept_bytes,
        "nodes_not_counted": down,
    });
    context.output.result(&value, || {
        let next = match down.is_empty() {
            true => "",
            false => {
                "\n\nIf the nodes that are down are lost for good, next:\n\n  dfsctl machine remove --absent"
            }
        };
        format!(
            "the recovery is over: the cluster deletes again what no file refers to ({} on {} nodes){next}",
            format::size(open.kept_bytes),
            open.nodes_counted,
        )
    })
}

/// The open recovery as soon as it can end, and the nodes that are down and not counted. None: none is open.
async fn until_counted(
    client: &Client,
    context: &Context,
) -> Result<Option<(v1::OpenRecovery, Vec<String>)>, CliError> {
    context.set_interrupt_message("interrupted; the recovery stays open");
    let (mut position, mut told) = (None, Vec::new());
    loop {
        let status = client.status().await?;
        let Some(open) = status.recovery else { return Ok(None) };
        if *position.get_or_insert(open.position) != open.position {
            let message = "another recovery has begun meanwhile, and stays open";
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                .with_hint("look at it with `dfsctl cluster status`"));
        }
        let progress = status.recovery_progress.unwrap_or_else(|| estimated_progress(&open, &status.nodes));
        if !progress.listening && progress.counting.is_empty() {
            return Ok(Some((open, progress.down)));
        }
        if !progress.counting.is_empty() && progress.counting != told {
            context.output.note(format!(
                "waiting until the chunks of {} are counted; a chunk server that is stopped is left out",
                progress.counting.join(", ")
            ));
            told = progress.counting;
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// A leader before release 0.10 says only how many nodes are counted.
fn estimated_progress(open: &v1::OpenRecovery, nodes: &[v1::NodeInfo]) -> v1::RecoveryProgress {
    let names = |is_down: bool| -> Vec<String> {
        let chosen = nodes.iter().filter(|node| (node.state() == v1::NodeState::Down) == is_down);
        chosen.map(|node| node.node_id.clone()).collect()
    };
    let counting = Some(names(false)).filter(|up| up.len() > open.nodes_counted as usize).unwrap_or_default();
    v1::RecoveryProgress { listening: false, counting, down: names(true) }
}

/// What `cluster status` says of an open recovery.
pub(super) fn described(open: &v1::OpenRecovery, nodes: usize) -> String {
    let of = if open.from_backup { "a backup" } else { "the older state of a metadata server" };
    format!(
        "{} out of {of}; chunk servers keep {} copies ({}) that no file refers to, counted on {} of {nodes} nodes: \
         `dfsctl cluster end-recovery` lets them go",
        format::time(open.unix_ms),
        open.kept_copies,
        format::size(open.kept_bytes),
        open.nodes_counted,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of five members three were lost. The fourth still ran, but was no member of the new cluster, and nothing said that
    /// it has to be added too.
    #[test]
    fn all_others_have_to_be_added_again() {
        let member = |number: u32| v1::SurveyedMember {
            name: format!("m{number}"),
            address: format!("m{number}.example:8080"),
            answers: number > 3,
            ..Default::default()
        };
        let says = v1::SurveyResponse {
            name: "m5".into(),
            members: (1..=5).map(member).collect(),
            ..Default::default()
        };
        let text = done(&Left { address: "m5.example:8080".into(), says }, 7);
        for number in 1..=4 {
            let command = format!("dfsctl cluster members add m{number} m{number}.example:8080\n");
            assert!(text.contains(&command), "{text}");
        }
        assert!(!text.contains("members add m5"), "{text}");
    }
}
