//! Names those who gain access by a move or a restore, before it begins. What somebody has read cannot be taken back, so it
//! needs consent: an answer on a terminal, or the flag.

use std::io::IsTerminal as _;

use dfs_client::v1::{self, ReaderKind};
use dfs_client::{Client, DfsError, ErrorCode, NewReaders};

use crate::{CliError, Output, format, password};

const FLAG: &str = "--allow-shared";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Consent {
    /// By the flag, or by the answer yes.
    Given,
    /// Nobody gains access.
    NotAsked,
}

/// `doing` is "move", "restore" or "copy". Fails if somebody gains access without consent.
pub(super) async fn confirm(
    client: &Client,
    arrivals: Vec<v1::Arrival>,
    doing: &str,
    is_allowed: bool,
    output: Output,
) -> Result<Consent, CliError> {
    let lines = match client.new_readers(arrivals).await {
        Ok(readers) => lines(&readers),
        // The change itself is refused too, and its error says more.
        Err(error) if matches!(error.code, ErrorCode::BucketNotFound | ErrorCode::InvalidName) => Vec::new(),
        Err(error) if error.code == ErrorCode::Unimplemented => {
            output.warning(format!(
                "the cluster is too old to say who gains access by this {doing}: `dfsctl share ls` lists what is shared"
            ));
            Vec::new()
        }
        Err(error) => {
            return Err(error.context(format_args!("finding who gains access by this {doing}")).into());
        }
    };
    if is_allowed {
        lines.iter().for_each(|line| output.warning(line));
        return Ok(Consent::Given);
    }
    if lines.is_empty() {
        return Ok(Consent::NotAsked);
    }
    // The question and the error name them, because --quiet hides warnings.
    let refusal = "nothing was changed, because the files would be shared";
    let hint = format!("end those shares first. If the files are to be shared, add {FLAG}");
    if !std::io::stdin().is_terminal() {
        let error = DfsError::new(ErrorCode::FailedPrecondition, format!("{refusal}: {}", lines.join("; ")));
        return Err(CliError::from(error.with_reason("new_readers")).with_hint(hint));
    }
    let named: String = lines.iter().map(|line| format!("{}\n", format::printable(line))).collect();
    let question = format!("{named}Go on with the {doing}, and share the files? [y/N]");
    match password::ask(&question, &format!("{FLAG} does not ask")).await?.to_lowercase().as_str() {
        "y" | "yes" => Ok(Consent::Given),
        _ => Err(CliError::failed(refusal).with_hint(hint)),
    }
}

pub(super) fn of_copy(copy: v1::BatchedCopy) -> v1::Arrival {
    v1::Arrival { from: copy.from, from_version: copy.from_version, to: copy.to, renames: false }
}

fn lines(readers: &NewReaders) -> Vec<String> {
    let more = match readers.more {
        0 => None,
        1 => Some("whoever holds 1 more share, which the bucket's owner can list".to_owned()),
        more => Some(format!("whoever holds {more} more shares, which the bucket's owner can list")),
    };
    readers.named.iter().map(describe).chain(more).map(|who| format!("new reader: {who}")).collect()
}

fn describe(reader: &v1::NewReader) -> String {
    let v1::NewReader { name, path, .. } = reader;
    match reader.kind() {
        ReaderKind::Public => "everyone, without logging in".to_owned(),
        ReaderKind::Ipfs => format!("anyone on IPFS, because dfs:/{path} publishes new files"),
        ReaderKind::AllUsers => format!("all users, by their access to dfs:/{path}"),
        ReaderKind::Group => format!("the group {name}, by its access to dfs:/{path}"),
        ReaderKind::User => format!("the user {name}, by their access to dfs:/{path}"),
        ReaderKind::Link => {
            format!("anyone with the share link {} of {name} to dfs:/{path}", format::id(&reader.link_id))
        }
        ReaderKind::Unspecified => format!("whoever holds a share of dfs:/{path}"),
    }
}
