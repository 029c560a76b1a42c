//! Optimistic concurrency for settings: `Mutation.unchanged_since`. Apply keeps the position at which each setting was changed last,
//! and refuses a command that is based on an older view of it. `settings.rs` finds the settings in what a command has written, so no
//! operation has code for this.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};

use super::features::RELEASE_0_13;
use super::settings::{self, Setting, Subject};
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::setting_changes::SettingChanges;
use crate::rows::{self, Pair, RowError};

/// Runs behind the operation, so a caller without the right to a setting learns nothing about its changes.
pub(crate) fn settle(ctx: &mut Ctx<'_>, kind: &Kind, unchanged_since: u64) -> Result<(), Fault> {
    if ctx.feature_level()? < RELEASE_0_13 {
        return Ok(());
    }
    let changed = settings::changed(ctx, kind)?;
    if unchanged_since != 0 {
        for (subject, setting) in changed.iter().chain(&settings::addressed(kind)?) {
            must_be_unchanged(ctx, subject, *setting, unchanged_since)?;
        }
    }
    let mut gone = BTreeSet::new();
    for (subject, setting) in &changed {
        if subject.is_gone(ctx)? {
            gone.insert(subject);
        } else {
            let row = v1::PositionRow { position: ctx.position };
            ctx.put::<SettingChanges>(&(subject.id(), *setting as u8), &row);
        }
    }
    for subject in gone {
        for (key, _) in changes_of(ctx, subject)? {
            ctx.delete::<SettingChanges>(&key);
        }
    }
    Ok(())
}

/// A removal concerns all settings of its subject. So does a creation, because an earlier subject may have had the same name.
fn must_be_unchanged(ctx: &Ctx<'_>, subject: &Subject, setting: Setting, since: u64) -> Result<(), Fault> {
    let concerns = |other: u8| {
        setting == Setting::Existence || [setting as u8, Setting::Existence as u8].contains(&other)
    };
    if !changes_of(ctx, subject)?.iter().any(|((_, other), row)| row.position > since && concerns(*other)) {
        return Ok(());
    }
    let message = format!(
        "{} changed meanwhile, so nothing was saved: look at the current state, and make the change again",
        setting.as_sentence_start()
    );
    Err(DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("changed_meanwhile").into())
}

fn changes_of(ctx: &Ctx<'_>, subject: &Subject) -> Result<Vec<Pair<SettingChanges>>, RowError> {
    rows::scan::<SettingChanges>(ctx.before, &subject.id(), None, usize::from(u8::MAX))
}
