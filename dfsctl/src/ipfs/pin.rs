//! `dfsctl ipfs pin`: keeps content in the cluster, also if others have published it.

use clap::Subcommand;
use dfs_client::{Client, DfsError, ErrorCode, Memory, Progress};
use dfs_types::limits::MIB;
use dfs_types::{Clock as _, SystemClock};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ipfs_content::Cid;
use ipfs_content::pins::{Keeper, Pin, Pins, Record, State, fulfil, may_go_on};
use serde_json::{Value, json};

use super::publish::is_file;
use super::{Gateway, cid_of, must_be_content};
use crate::file::address::Address;
use crate::file::not_found::is_directory;
use crate::progress::Bar;
use crate::{CliError, Context, format, table};

/// Content on its way into the cluster.
const CONTENT_BYTES: u64 = 64 * MIB;
/// Pins whose content is looked up at once.
const CHECKED_AT_ONCE: usize = 16;

/// Keep content of IPFS in the cluster, also if nobody else has it any more
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs pin add ipfs://CID\n  dfsctl ipfs pin ls\n  dfsctl ipfs pin rm CID\n\nOther programs can use the pinning service API, which the gateways have at /pins. Both show the same pins."
)]
pub(crate) struct PinArgs {
    #[command(subcommand)]
    command: PinCommand,
}

#[derive(Subcommand, Debug)]
enum PinCommand {
    /// Get content, store it like any other file, and publish it under the same CID
    #[command(
        after_help = "Examples:\n  dfsctl ipfs pin add ipfs://CID --name thesis\n  dfsctl ipfs pin add CID --to dfs://archive/"
    )]
    Add {
        /// A CID, or an address such as ipfs://CID/path
        #[arg(value_name = "CID")]
        content: String,
        /// Store it there. If this ends with a slash, it gets its CID as its name [default: a bucket of your own]
        #[arg(long, value_name = "dfs://BUCKET/KEY")]
        to: Option<String>,
        /// A name for the pin, so that you know what it is
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
    },
    /// List your pins, also those that other programs have asked for
    #[command(
        after_help = "Examples:\n  dfsctl ipfs pin ls\n  dfsctl ipfs pin ls --output json | jq -r '.pins[].cid'"
    )]
    Ls,
    /// Remove pins. Their content is not published any more, and is deleted unless `pin add` got a place with --to
    #[command(after_help = "Examples:\n  dfsctl ipfs pin rm CID")]
    Rm {
        /// A CID, or the id that `pin ls` shows
        #[arg(value_name = "CID|ID")]
        pin: String,
    },
}

pub(crate) async fn run(args: PinArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        PinCommand::Add { content, to, name } => add(&client, &content, to, name, context).await,
        PinCommand::Ls => list(&client, context).await,
        PinCommand::Rm { pin } => remove(&client, &pin, context).await,
    }
}

async fn add(
    client: &Client,
    content: &str,
    to: Option<String>,
    name: Option<String>,
    context: &Context,
) -> Result<(), CliError> {
    let gateway = Gateway::new(client)?;
    let cid = cid_of(&must_be_content(content)?, || Ok(gateway.clone())).await?;
    let pins = Pins::open(client).await.map_err(no_bucket)?;
    let (mut record, is_new) = begin(&pins, &cid, to, name).await?;
    if record.state == State::Pinned && pins.is_kept(&record).await? {
        context.output.note("it is pinned already");
        pins.finish_replacement(record.clone()).await?;
        return show(&record, context);
    }
    let id = record.id();
    context.set_interrupt_message(format!(
        "interrupted; run the same command again and it goes on. `dfsctl ipfs pin rm {id}` gives it up"
    ));
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(0));
    let (memory, counted) = (Memory::new(CONTENT_BYTES), progress.clone());
    let keeper = Keeper { client: client.clone(), blocks: gateway, memory, progress: counted };
    let kept = fulfil(&pins, &keeper, &mut record).await;
    drop(bar);
    let Err(error) = kept else {
        pins.finish_replacement(record.clone()).await?;
        return show(&record, context);
    };
    if error.code == ErrorCode::VersionMismatch {
        if let Err(error) = pins.clean_up(&record).await {
            context.output.note(format!("`dfsctl ipfs pin rm {id}` removes what is left: {error}"));
        }
        let message = "the pin was removed, or somebody else works on it now: `dfsctl ipfs pin ls` shows it";
        return Err(DfsError::new(error.code, message).into());
    }
    // Without any content there is nothing to go on with.
    let has_content = progress.snapshot().files > 0;
    // An earlier pin can have the only copy of its content, in whatever state it is. Only `pin rm` deletes that.
    if !is_new || error.is_retryable() || (has_content && may_go_on(&error)) {
        (record.state, record.details) = (State::Failed, error.message.clone());
        // If the cluster does not answer, the note stays as it was, and the next command goes on all the same.
        let _ = pins.save(&mut record).await;
        return Err(CliError::from(error).with_hint(format!(
            "what is stored stays: run the same command again, and it goes on. `dfsctl ipfs pin rm {id}` gives it up"
        )));
    }
    // The first error is what matters.
    if let Err(error) = pins.remove(record).await {
        context.output.note(format!("`dfsctl ipfs pin rm {id}` removes what is left: {error}"));
    }
    let error = if error.code == ErrorCode::NotFound { error.context("nothing was stored") } else { error };
    Err(CliError::hinted(error, ErrorCode::Unimplemented, || {
        format!(
            "nothing was stored; `dfsctl get ipfs://{cid}` gets the content, and `dfsctl ipfs add` stores it"
        )
    }))
}

fn show(record: &Record, context: &Context) -> Result<(), CliError> {
    context.output.result(&pin_json(record), || {
        let path = format::printable(&format!("dfs:/{}", record.path));
        if context.output.quiet {
            record.pin.cid.clone()
        } else {
            format!("{}  {path} ({})", record.pin.cid, format::size(record.size))
        }
    })
}

/// A new pin, or the one that there is for the same content. That may be finished or not. True: it is new.
async fn begin(
    pins: &Pins,
    cid: &Cid,
    to: Option<String>,
    name: Option<String>,
) -> Result<(Record, bool), CliError> {
    let place = match to {
        Some(to) => {
            let to = Address::parse(&to)?;
            Some(if to.is_directory() { to.join(&cid.to_string()) } else { to })
        }
        None => None,
    };
    let path = place.as_ref().map(Address::path);
    let mut same = pins.all().await?;
    same.retain(|record| {
        !record.state.is_hidden()
            && record.pin.is_for(cid)
            && path.as_ref().is_none_or(|path| *path == record.path)
    });
    if let Some(mut record) = same.into_iter().max_by_key(|record| record.state == State::Pinned) {
        if name.is_some() && name != record.pin.name {
            record.pin.name = name;
            pins.save(&mut record).await?;
        }
        return Ok((record, false));
    }
    // What is published there would end with the pin.
    if let Some(place) = &place
        && (is_file(pins.client(), place).await? || is_directory(pins.client(), place).await?)
    {
        let error = DfsError::new(ErrorCode::AlreadyExists, format!("there is something at {place} already"));
        return Err(CliError::from(error).with_hint("give --to a path that does not exist yet"));
    }
    let pin = Pin { cid: cid.to_string(), name, ..Pin::default() };
    Ok((pins.add(pin, State::Pinning, SystemClock::new().unix_millis(), path).await?, true))
}

/// Credentials that are for certain buckets cannot have pins.
fn no_bucket(error: DfsError) -> CliError {
    CliError::hinted(error, ErrorCode::PermissionDenied, || {
        "pins are noted in a bucket of your own, so you need a credential that can make one".to_owned()
    })
}

async fn list(client: &Client, context: &Context) -> Result<(), CliError> {
    let records = checked(client, all(client).await?).await?;
    let value = json!({ "pins": records.iter().map(pin_json).collect::<Vec<_>>() });
    context.output.result(&value, || {
        if records.is_empty() {
            context.output.note("there are no pins: `dfsctl ipfs pin add CID` keeps content here");
            return String::new();
        }
        let row = |record: &Record| {
            let details = match record.details.as_str() {
                "" => format::size(record.size),
                details => format::printable(details),
            };
            [
                record.id(),
                record.pin.cid.clone(),
                format::printable(record.pin.name.as_deref().unwrap_or("-")),
                record.state.word().to_owned(),
                details,
                format::time(record.created_unix_ms),
            ]
        };
        let header = ["ID", "CID", "NAME", "STATE", "DETAILS", "CREATED"];
        table::table(header, &["CREATED", "DETAILS", "NAME"], records.iter().map(row))
    })
}

async fn remove(client: &Client, pin: &str, context: &Context) -> Result<(), CliError> {
    let cid = match super::content_address(pin) {
        Some(address) => Some(cid_of(&address?, || Gateway::new(client)).await?),
        None => None,
    };
    let found: Vec<_> = match &cid {
        Some(cid) => records_of(client, cid).await?,
        None => all(client).await?.into_iter().filter(|record| record.id() == pin).collect(),
    };
    let Some(pins) = Pins::find(client).await?.filter(|_| !found.is_empty()) else {
        let error = DfsError::new(ErrorCode::NotFound, format!("there is no pin {}", format::printable(pin)));
        return Err(CliError::from(error).with_hint("`dfsctl ipfs pin ls` lists yours"));
    };
    context.set_interrupt_message("interrupted; the same command goes on");
    for record in &found {
        pins.remove(record.clone()).await?;
        if !pins.has_content_of(record) {
            let path = format::printable(&format!("dfs:/{}", record.path));
            context.output.note(format!("the content stays at {path}, and is not published any more"));
        }
    }
    let value = json!({ "pins": found.iter().map(pin_json).collect::<Vec<_>>() });
    context.output.result(&value, || {
        found
            .iter()
            .map(|record| format!("removed the pin of {}", record.pin.cid))
            .collect::<Vec<_>>()
            .join("\n")
    })?;
    context.output.note("copies that others have fetched stay where they are");
    Ok(())
}

async fn all(client: &Client) -> Result<Vec<Record>, CliError> {
    Ok(match Pins::find(client).await? {
        Some(pins) => pins.all().await?,
        None => Vec::new(),
    })
}

/// Pins whose content has gone are shown as failed.
async fn checked(client: &Client, records: Vec<Record>) -> Result<Vec<Record>, CliError> {
    let Some(pins) = Pins::find(client).await? else { return Ok(records) };
    let checks: Vec<_> = records.into_iter().map(|record| pins.checked(record)).collect();
    Ok(stream::iter(checks).buffered(CHECKED_AT_ONCE).try_collect().await?)
}

/// The pins of this user for some content. Those that are being removed are among them.
async fn records_of(client: &Client, cid: &Cid) -> Result<Vec<Record>, CliError> {
    Ok(all(client).await?.into_iter().filter(|record| record.pin.is_for(cid)).collect())
}

/// Whether this user has pinned one of these CIDs, or a folder that has one of these paths in it.
pub(super) async fn is_pinned(client: &Client, cids: &[Cid], paths: &[&str]) -> Result<bool, CliError> {
    let keeps = |record: &Record| {
        cids.iter().any(|cid| record.pin.is_for(cid))
            || paths.iter().any(|path| is_within(path, &record.path))
    };
    let keeping = all(client).await?.into_iter().filter(keeps).collect();
    Ok(checked(client, keeping).await?.iter().any(|record| record.state == State::Pinned))
}

/// Notes that the content at these paths was unpublished. Pins of which it is a part must not say any more that everybody
/// can have them.
pub(super) async fn note_unpublished(client: &Client, paths: &[String], context: &Context) {
    // A user who may not look for pins has none.
    let Ok(Some(pins)) = Pins::find(client).await else { return };
    for mut record in pins.all().await.unwrap_or_default() {
        let is_part = |path: &String| is_within(path, &record.path) || is_within(&record.path, path);
        if record.state != State::Pinned || !paths.iter().any(is_part) {
            continue;
        }
        // The CID of a folder around a pin leaves the pin alone.
        if pins.is_kept(&record).await == Ok(true) {
            continue;
        }
        (record.state, record.details) = (State::Failed, "it was unpublished".to_owned());
        // If somebody has changed the pin in this moment, `pin add` sees all the same what is missing.
        let _ = pins.save(&mut record).await;
        let path = format::printable(&format!("dfs:/{}", record.path));
        let cid = &record.pin.cid;
        context.output.note(format!(
            "{path} stays there, because it was pinned: `dfsctl ipfs pin rm {cid}` removes it, and `dfsctl ipfs pin add {cid}` publishes it again"
        ));
    }
}

/// Whether a path is a folder, or in it. Folders can have a slash at their end.
fn is_within(path: &str, folder: &str) -> bool {
    let rest = path.trim_end_matches('/').strip_prefix(folder.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn pin_json(record: &Record) -> Value {
    json!({
        "id": record.id(),
        "cid": record.pin.cid,
        "name": record.pin.name,
        "state": record.state.word(),
        "details": record.details,
        "path": format!("dfs:/{}", record.path),
        "size": record.size,
        "created_at": format::time(record.created_unix_ms),
    })
}
