//! Requests of people who mean harm, against a cluster of real processes.
//!
//! [`rows`] is the table of what they may try. Some rows are held by tests of one server, which it names, and the others here.
//! A [`Case`] has a request, who is refused, and who may do the same: [`routes`] has one for each route of REST,
//! [`methods`] for each method of gRPC, and [`tenants`] for each that can name things of somebody else. [`inputs`] has those
//! with a wrong content, and [`tokens`] those with a forged token.
//! [`texts`], [`doors`] and [`guesses`] look at more than the code of the answer. [`wire`] sends what is no good HTTP or TLS, and
//! [`servers`] shows wrong certificates and grants. [`evidence`] checks what is left at the end.
//!
//! [`world`] has the users, and [`ask`] sends requests as no client library would.
//!
//! [`starts`] has the rows that no request can try: servers are started with bad keys, files and settings. [`expired`] makes
//! certificates and grants that have ended.

pub mod ask;
pub mod doors;
pub mod evidence;
pub mod expired;
pub mod guesses;
pub mod inputs;
pub mod methods;
pub mod routes;
pub mod rows;
pub mod servers;
pub mod starts;
pub mod tenants;
pub mod texts;
pub mod tokens;
pub mod wire;
pub mod world;

use anyhow::{Result, ensure};
use futures::StreamExt as _;

use ask::Ask;
use world::{Who, World};

/// Requests under way. Unknown API keys are questions to the leader, which takes 64 of them at once.
const AT_ONCE: usize = 24;

/// A request that not everybody may send, or nobody.
pub struct Case {
    /// Of the table in `rows.rs`.
    pub row: u8,
    pub ask: Ask,
    /// Who is refused, and with which codes.
    pub refused: Vec<(Who, &'static [u16])>,
    /// Who may send the same request, or one like it, and the codes that say so.
    pub done: Vec<(Who, Ask, &'static [u16])>,
}

/// Sends first all that must be refused, side by side, and looks after each whether anything has changed. Then come those
/// who may.
pub async fn hold(world: &World<'_>, cases: &[Case]) -> Result<()> {
    let refused =
        cases.iter().flat_map(|case| case.refused.iter().map(move |(who, codes)| (case, *who, *codes)));
    let refused = refused.map(|(case, who, codes)| world.refused(who, &case.ask, codes));
    nothing_changes(world, side_by_side(refused)).await?;

    let done = cases.iter().flat_map(|case| &case.done);
    let done = done.map(|(who, ask, codes)| async move { world.accepted(*who, ask, codes).await.map(drop) });
    side_by_side(done).await?;
    cases.iter().for_each(|case| world.tried(case.row));
    Ok(())
}

/// Sends requests that must be refused. After each of them, everything must be as it is now.
async fn nothing_changes(world: &World<'_>, refused: impl Future<Output = Result<()>>) -> Result<()> {
    world.remember_state().await?;
    refused.await?;
    world.is_unchanged().await
}

/// Waits for all of them, and names the first that failed.
async fn side_by_side(all: impl Iterator<Item = impl Future<Output = Result<()>>>) -> Result<()> {
    let mut running = futures::stream::iter(all).buffer_unordered(AT_ONCE);
    let mut wrong = Vec::new();
    while let Some(outcome) = running.next().await {
        wrong.extend(outcome.err().map(|error| format!("{error:#}")));
    }
    ensure!(
        wrong.is_empty(),
        "{} requests had a wrong answer:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(AT_ONCE)].join("\n")
    );
    Ok(())
}
