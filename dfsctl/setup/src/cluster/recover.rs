//! `dfsctl cluster recover`: make a working cluster out of the metadata servers that are left.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use dfs_client::{Client, DfsError, ErrorCode, v1};
use dfsctl_kit::countdown::Countdown;
use serde_json::json;

use super::{dropped_writes, revived_access};
use crate::{CliError, Context, Exit, format, table};

/// The server starts again on its new files, and is elected by itself.
const WAIT: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(500);

/// Make a working cluster out of the metadata servers that are left, when most are lost for good
///
/// Without --lost it only looks, and says which server would go on and what may be missing. It refuses while a
/// majority answers. If one of the others can be started again, do that instead: then nothing is missing.
///
/// If most servers were put back from snapshots, name those as lost: the one with the newer metadata goes on. The
/// command lists the writes that they have taken since, which are dropped.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl cluster recover                   (what is left, and what to do)\n  dfsctl cluster recover --lost m2,m3      (m2 and m3 will never come back)\n  dfsctl cluster members add m2 m2.example:8080    (then: a new server, or a wiped one)"
)]
pub(crate) struct RecoverArgs {
    /// The metadata servers that will never come back, or that went back in time
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    lost: Vec<String>,
    #[command(flatten)]
    countdown: Countdown,
}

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

    fn forked(&self) -> Vec<String> {
        self.says.forks.iter().map(|fork| fork.member.clone()).collect()
    }

    /// Whom a recovery from this server must name.
    fn lost(&self) -> Vec<String> {
        let all: BTreeSet<String> = self.silent().into_iter().chain(self.forked()).collect();
        all.into_iter().collect()
    }
}

pub async fn run(mut args: RecoverArgs, context: &Context) -> Result<(), CliError> {
    args.lost = args.lost.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect();
    let client = with_listed_members(context.client().await?).await?;
    let (best, unknown) = most_advanced(&client, &args.lost).await?;
    if best.says.majority {
        let message = "a majority of the metadata servers answers: there is nothing to recover";
        let hint = match best.says.forks.is_empty() {
            true => "`dfsctl cluster status` shows them; `dfsctl cluster members add NAME` brings one back",
            false => "they went back in time, and `dfsctl cluster check` shows the way out",
        };
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(hint));
    }
    for other in unknown {
        let name = &best.says.name;
        context.output.warning(format!(
            "{other} also has metadata, and {name} does not list it as a member. If {name} was put back from an older state, {other} may have \
             files that a recovery drops: stop {name}, and ask again"
        ));
    }
    if args.lost.is_empty() {
        return Err(look_only(&best, context)?);
    }
    let plan = format!(
        "{} goes on alone, and the metadata of {} is given up. {}",
        best.says.name,
        args.lost.join(", "),
        may_be_missing(&best)
    );
    args.countdown.announce(context, &plan).await?;
    let recovered = client.recover(&best.address, &args.lost).await?;
    let status = until_it_leads(&client, &best.says.name, recovered.position).await?;
    let value = json!({
        "recovered": true,
        "member": best.says.name,
        "lost": args.lost,
        "dropped": dropped_writes::json(&best.says.forks),
        "last_change": format::time(best.says.last_change_unix_ms),
        "files": status.files,
        "position": recovered.position,
    });
    context.output.result(&value, || done(&best, status.files))
}

/// A server that was removed takes healthy members for silent, because they refuse its certificate. So they are asked directly.
async fn with_listed_members(client: Client) -> Result<Client, CliError> {
    let (mut config, known) = (client.config().clone(), client.metadata_servers());
    let surveys = client.surveys().await.into_iter().filter_map(|(_, says)| says.ok());
    let (answering, listed): (BTreeSet<_>, Vec<_>) = surveys.map(|says| (says.name, says.members)).unzip();
    let unasked = listed.into_iter().flatten().filter(|member| !answering.contains(&member.name));
    let more: BTreeSet<_> =
        unasked.map(|member| member.address).filter(|address| !known.contains(address)).collect();
    if more.is_empty() {
        return Ok(client);
    }
    config.members = known.into_iter().chain(more).collect();
    Ok(Client::connect(config).await?)
}

/// Of the servers that answer, the one with the newest log. Also the others that take themselves for voters, and that it does not list.
async fn most_advanced(client: &Client, lost: &[String]) -> Result<(Left, Vec<String>), CliError> {
    let (mut left, mut failed) = (Vec::new(), None);
    for (address, says) in client.surveys().await {
        match says {
            Ok(says) => left.push(Left { address, says }),
            Err(error) => failed = Some(error.context(address)),
        }
    }
    let unreached = |fork: &&v1::Fork| {
        !lost.contains(&fork.member) && left.iter().all(|one| one.says.name != fork.member)
    };
    if let Some(fork) =
        left.iter().filter(|one| one.says.majority).flat_map(|one| &one.says.forks).find(unreached)
    {
        let why = failed.map(|error| format!(" ({})", error.message)).unwrap_or_default();
        let message = format!("{} has newer metadata than the leader, and was not reached{why}", fork.member);
        return Err(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }
            .with_hint("start it, and name its address with --metadata"));
    }
    if let Some(choice) = choice_of_sides(&left) {
        return Err(choice);
    }
    let voters: Vec<_> =
        left.iter().map(|one| one.says.clone()).filter(|says| lists(says, &says.name)).collect();
    match (choose(left, lost), failed) {
        (Some(best), _) if !best.says.members.is_empty() => {
            let unknown = unknown_to(&best.says, &voters)?;
            Ok((best, unknown))
        }
        (_, Some(error)) => Err(CliError::from(error).with_hint(
            "no metadata server with data answers: start one that still has its data directory, or restore a backup",
        )),
        (_, None) => Err(CliError::failed("the metadata servers that answer are part of no cluster")
            .with_hint("restore a backup")),
    }
}

fn lists(says: &v1::SurveyResponse, voter: &str) -> bool {
    says.members.iter().any(|member| member.name == voter)
}

/// Some if servers went back to before others joined, and the others have no quorum. Both logs may have grown since, so their lengths
/// do not tell what a recovery would drop.
fn choice_of_sides(left: &[Left]) -> Option<CliError> {
    let (older, others): (Vec<_>, Vec<_>) =
        left.iter().map(|one| &one.says).partition(|says| !says.outlived_by.is_empty());
    if older.is_empty() || others.iter().any(|says| says.majority) {
        return None;
    }
    let joined = |names: BTreeSet<&str>| Vec::from_iter(names).join(", ");
    let newer = joined(older.iter().flat_map(|says| &says.outlived_by).map(String::as_str).collect());
    let older = joined(older.iter().map(|says| says.name.as_str()).collect());
    Some(two_sides(&older, &newer))
}

/// The `voters` that `best` does not list. Fails if one of them lists `best` and has applied more: then `best` is from before that
/// voter joined, and its log is longer only by entries that were never committed.
fn unknown_to(best: &v1::SurveyResponse, voters: &[v1::SurveyResponse]) -> Result<Vec<String>, CliError> {
    let unknown = || voters.iter().filter(|other| !lists(best, &other.name));
    match unknown().find(|other| lists(other, &best.name) && other.applied_index > best.applied_index) {
        Some(newer) if !best.majority => Err(two_sides(&best.name, &newer.name)),
        _ => Ok(unknown().map(|other| other.name.clone()).collect()),
    }
}

fn two_sides(older: &str, newer: &str) -> CliError {
    let message = format!(
        "{older} went back in time, and {newer} did not. Each side may have files that the other lacks"
    );
    CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(format!(
        "nothing was changed. If `dfsctl serve` has printed steps for these servers, take those. Otherwise, to lose what only {older} \
         has, stop {older}, move each stopped server's data directory aside, and ask again. To lose what only {newer} has instead, stop \
         {newer}, wait 10 seconds, and ask again"
    ))
}

fn choose(mut left: Vec<Left>, lost: &[String]) -> Option<Left> {
    // After a fork, a majority has gone back in time. If neither side has one, that which drops less is proposed.
    let sides = left.iter().filter(|one| !one.says.forks.is_empty() && !lost.contains(&one.says.name));
    let dropped =
        |one: &Left| one.says.forks.iter().flat_map(|fork| &fork.writes).map(|writes| writes.count).max();
    let side = sides.min_by_key(|one| (one.says.majority, dropped(one), Reverse(one.says.applied_index)));
    if let Some(other_side) = side.map(Left::forked) {
        left.retain(|one| !other_side.contains(&one.says.name));
    }
    // A later term counts for nothing in a log that ends before what another server has applied.
    let applied = left.iter().map(|one| one.says.applied_index).max()?;
    let reaches = |one: &Left| one.says.applied_index == applied || one.says.last_log_index > applied;
    // If one says that a majority answers it, that is so, even if we do not reach the others.
    left.into_iter().max_by_key(|one| (one.says.majority, reaches(one), one.last()))
}

fn look_only(best: &Left, context: &Context) -> Result<CliError, CliError> {
    let (name, silent) = (&best.says.name, best.silent());
    let value = json!({
        "recovered": false,
        "member": name,
        "lost": best.lost(),
        "dropped": dropped_writes::json(&best.says.forks),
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
    let forked = best.forked();
    if !forked.is_empty() {
        let unknown: Vec<String> = silent.into_iter().filter(|name| !forked.contains(name)).collect();
        let first = if unknown.is_empty() {
            String::new()
        } else {
            format!("start {} if you can, and ask again; otherwise, ", unknown.join(", "))
        };
        let message = format!("{name} has metadata that is missing on {}", forked.join(", "));
        return Ok(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
            "`dfsctl cluster check` compares the two sides while the other one runs\n{first}to go on from {name} and drop the above: dfsctl cluster recover --lost {}",
            best.lost().join(",")
        )));
    }
    if silent.is_empty() {
        let message = "all members answer, but most went back in time and do not vote";
        return Ok(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
            "{name} opens a recovery by itself within seconds. If not, stop the others and ask again"
        )));
    }
    let message = format!("{} of {} members do not answer", silent.len(), best.says.members.len());
    Ok(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
        "start them if you can; if all of them are lost for good: dfsctl cluster recover --lost {}",
        silent.join(",")
    )))
}

fn may_be_missing(best: &Left) -> String {
    if !best.says.forks.is_empty() {
        let time = format::time(best.says.last_change_unix_ms);
        return format!(
            "The last change on {} is of {time}.\n{}",
            best.says.name,
            dropped_writes::text(&best.says.forks)
        );
    }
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
    let first = match best.says.forks.is_empty() {
        true => " In the place of lost\nones, first start new servers with empty data directories".to_owned(),
        false => format!(
            "\nStart {} first if they are stopped. They move their data to damaged/ by themselves",
            best.lost().join(", ")
        ),
    };
    format!(
        "{name} is a working cluster by itself, with {files} files. {}\n\n\
         It is the only copy of the metadata now. Add all others again, also those that still run.{first}:\n{}\n\n\
         Then `dfsctl cluster fsck` lists files whose content is incomplete. Chunk servers delete nothing until you say\n\
         `dfsctl cluster end-recovery`: do so when no disk of a lost server and no newer backup will turn up any more.\n\n{}",
        may_be_missing(best),
        again.join("\n"),
        revived_access::notice("dfsctl", revived_access::EARLIER_STATE),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_log_does_not_choose_between_an_outlived_server_and_its_rival() {
        let left = |name: &str, applied_index, majority, outlived_by: &[&str]| Left {
            address: String::new(),
            says: v1::SurveyResponse {
                name: name.into(),
                applied_index,
                majority,
                outlived_by: outlived_by.iter().map(|name| (*name).to_owned()).collect(),
                ..Default::default()
            },
        };
        for length in [5, 50] {
            let choice = choice_of_sides(&[left("m3", length, false, &["m4"]), left("m4", 20, false, &[])]);
            assert!(choice.unwrap().message.starts_with("m3 went back in time, and m4 did not"));
        }
        assert!(choice_of_sides(&[left("m3", 5, false, &["m4"]), left("m4", 20, true, &[])]).is_none());
    }

    #[test]
    fn a_recovery_does_not_pass_over_a_later_voter_that_has_applied_more() {
        let says = |name: &str, applied_index, voters: [&str; 3]| v1::SurveyResponse {
            name: name.into(),
            applied_index,
            members: voters.map(|name| v1::SurveyedMember { name: name.into(), ..Default::default() }).into(),
            ..Default::default()
        };
        let best = says("m2", 100, ["m1", "m2", "m3"]);
        let beside = |applied| unknown_to(&best, &[best.clone(), says("m4", applied, ["m2", "m3", "m4"])]);
        assert!(beside(110).unwrap_err().message.starts_with("m2 went back in time, and m4 did not"));
        assert_eq!(beside(90).unwrap(), ["m4"], "it may have been removed");
    }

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
