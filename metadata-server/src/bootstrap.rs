//! The beginning of a cluster. Its members form a group once. The first leader proposes the first admin and the shared
//! realm.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{Backoff, DfsError, ErrorCode, RealmId};
use metadata_core::query;
use server_kit::credentials::ApiKey;
use server_kit::{Shutdown, secret_file};
use std::time::Duration;
use tokio::time::Instant;

use crate::handlers::users::root_key::ADMIN_NAME;
use crate::pipeline::Operations;
use crate::pipeline::auth::key_hash;

const PROPOSE_LIMIT: Duration = Duration::from_secs(10);
/// For how long the first leader asks a silent member which feature level it knows.
const LEVEL_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
/// A member that is alone leads at once, so the first delay is short.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(2), longest: PAUSE };

/// Forms the cluster if there is none, and sees to it that it is bootstrapped. Ends when it is.
pub async fn run(
    operations: Operations,
    initial: BTreeMap<String, String>,
    admin_key_file: Option<PathBuf>,
    lifecycle_day_ms: u64,
    shutdown: Shutdown,
) -> Result<(), DfsError> {
    tokio::select! {
        () = shutdown.wait() => return Ok(()),
        formed = operations.parts.consensus.form_cluster(&initial) => {
            tracing::info!(outcome = ?formed?, "part of a cluster");
        }
    }
    let mut retry = 0;
    loop {
        // If the state cannot be read, there may be a cluster, so none is made.
        let made = operations.parts.consensus.own_state(|view| Ok(query::cluster(view)?.is_some()));
        if matches!(made, Ok(true)) {
            return Ok(());
        }
        if made.is_ok() && operations.leads() {
            let proposed = tokio::select! {
                () = shutdown.wait() => return Ok(()),
                proposed = propose(&operations, admin_key_file.as_ref(), lifecycle_day_ms) => proposed,
            };
            match proposed {
                Ok(()) => tracing::info!("cluster made"),
                Err(error) if error.is_retryable() || error.code == ErrorCode::FailedPrecondition => {
                    tracing::info!(code = %error.code, %error, "the cluster is not made yet");
                }
                Err(error) => return Err(error),
            }
        }
        tokio::select! {
            () = shutdown.wait() => return Ok(()),
            () = tokio::time::sleep(BACKOFF.delay(retry)) => retry += 1,
        }
    }
}

pub(crate) fn admin_key(admin_key_file: Option<&PathBuf>) -> Result<ApiKey, DfsError> {
    let path = admin_key_file.ok_or_else(|| {
        DfsError::new(ErrorCode::InvalidArgument, "admin_key_file is needed to make a cluster")
    })?;
    ApiKey::parse(&secret_file::read_text(path)?).map_err(|_| {
        DfsError::new(ErrorCode::InvalidArgument, format!("{} holds no API key", path.display()))
    })
}

async fn propose(
    operations: &Operations,
    admin_key_file: Option<&PathBuf>,
    lifecycle_day_ms: u64,
) -> Result<(), DfsError> {
    let admin = admin_key(admin_key_file)?;
    let parts = &operations.parts;
    let realm = || RealmId::generate(&*parts.clock, &*parts.entropy);
    let (admin_realm, shared_realm) = (realm(), realm());
    let wrapped = |realm: &RealmId| parts.keyring.wrap_realm_secret(realm, &parts.keyring.draw()).into();
    let levels = || async {
        let members = parts.consensus.members().await;
        members.iter().map(|member| member.feature_level).collect::<Vec<_>>()
    };
    let feature_level = known_to_all(levels).await;
    if lifecycle_day_ms > 0 {
        tracing::warn!(
            lifecycle_day_ms,
            "lifecycle rules will have short days for good: this cluster is only for tests"
        );
    }
    let kind = Kind::Bootstrap(v1::Bootstrap {
        cluster_id: parts.cluster.to_vec().into(),
        admin_id: admin.id.to_vec().into(),
        admin_name: ADMIN_NAME.into(),
        admin_key_hash: key_hash(&admin).to_vec().into(),
        master_key_id: parts.keyring.master().1.to_vec().into(),
        admin_realm_id: admin_realm.to_vec().into(),
        wrapped_admin_realm_secret: wrapped(&admin_realm),
        shared_realm_id: shared_realm.to_vec().into(),
        wrapped_shared_realm_secret: wrapped(&shared_realm),
        feature_level,
        lifecycle_day_ms,
    });
    operations.propose_as_cluster(kind, Instant::now() + PROPOSE_LIMIT).await?;
    Ok(())
}

/// The highest feature level that every member can follow. `ask` gives what each of them says, and None for each that does not
/// answer.
///
/// All of them answered a moment ago, when they formed the cluster. But a busy one may be late once, so it is asked again.
/// Otherwise the new cluster would refuse most of what its release can do. One that stays silent counts as the oldest there is.
async fn known_to_all<A: Future<Output = Vec<Option<u32>>>>(ask: impl Fn() -> A) -> u32 {
    let end = Instant::now() + LEVEL_LIMIT;
    loop {
        // None is less than every level.
        if let Some(lowest) = ask().await.into_iter().min().flatten() {
            return lowest;
        }
        if Instant::now() >= end {
            tracing::warn!(
                "a member does not answer, so the cluster begins at the lowest feature level: `dfsctl cluster feature-level \
                 raise` raises it"
            );
            return 0;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// If one busy member was late while the cluster was made, the cluster had the lowest feature level, and refused buckets with
    /// versions, links and much else.
    #[tokio::test(start_paused = true)]
    async fn a_member_that_is_late_is_asked_for_its_feature_level_again() {
        let asked = AtomicUsize::new(0);
        let late = || {
            let answers = asked.fetch_add(1, Ordering::Relaxed) > 2;
            async move { vec![Some(6), answers.then_some(5), Some(6)] }
        };
        assert_eq!(known_to_all(late).await, 5);
        assert_eq!(known_to_all(|| async { vec![Some(6), None] }).await, 0);
    }
}
