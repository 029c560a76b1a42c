//! DropForms: a chunk that has replicas and a stripe loses one of the two. The form that stays must be complete, spread,
//! and just confirmed by its nodes. While a recovery is open, both stay (`begin_recovery.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::query::{self, CopyView};
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rules::chunks::{key_of, settle};
use crate::rules::forms::{self, Check};
use crate::rules::stripes::{self, ShardBytes};
use crate::rules::{purges, recovery};
use crate::stripes::Form;

pub(super) fn check(c: &v1::DropForms) -> Check {
    forms::batch(c.replicas_of.len() + c.stripe_of.len(), "chunks")?;
    c.replicas_of.iter().chain(&c.stripe_of).try_for_each(|chunk| forms::chunk(Some(chunk)))
}

/// `count` says how many forms were dropped.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DropForms) -> OpResult {
    ctx.require(Operation::Background)?;
    if recovery::is_open(ctx)? {
        return Ok(v1::CommandResult::default());
    }
    let domains = query::domains_in_cluster(ctx.kv())?;
    let confirmed = |_, copy: &CopyView| copy.counts() && copy.epoch >= c.touched_since;
    let replicas = c.replicas_of.iter().map(|chunk| (chunk, Form::Replicas));
    let mut count = 0;
    for (chunk, form) in replicas.chain(c.stripe_of.iter().map(|chunk| (chunk, Form::Stripe))) {
        let key = key_of(chunk)?;
        let Some(before) = ctx.get::<Chunks>(&key)?.filter(|row| row.recode) else { continue };
        if !ctx.view(key, &before)?.can_spare(form, domains, confirmed) {
            continue;
        }
        let mut row = before.clone();
        match form {
            Form::Replicas => stripes::drop_replicas(ctx, key, &mut row)?,
            Form::Stripe => {
                let shards = stripes::detach(ctx, key, &mut row, ShardBytes::Delete)?;
                purges::forget_facts(ctx, 2 * shards)?;
            }
        }
        settle(ctx, key, Some(&before), Some(row))?;
        count += 1;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
