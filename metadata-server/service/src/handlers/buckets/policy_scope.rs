//! Finds the actions of a policy statement that no request can match. Their author would believe that they protect something.

use dfs_proto::v1::{self, PolicyTest};
use metadata_core::authz::S3Action;
use metadata_core::authz::policies::fits;

/// `text` is one action of the statement as it was written, and `named` is what it stands for. As in AWS, a wildcard needs a
/// resource for only one of these.
pub(super) fn check(
    bucket: &str,
    statement: &v1::PolicyStatement,
    text: &str,
    named: &[S3Action],
) -> Result<(), String> {
    let has_bucket = statement.resources.iter().any(|pattern| fits(pattern, bucket));
    let has_files = statement.resources.iter().any(|pattern| names_files(pattern));
    let has_resource = |action: &&S3Action| if action.is_of_file() { has_files } else { has_bucket };
    let mut applying = named.iter().filter(has_resource).peekable();
    if applying.peek().is_none() {
        let (what, end) = match named.iter().any(|action| action.is_of_file()) {
            true => ("files", "/*"),
            false => ("the bucket itself", ""),
        };
        return Err(format!(
            "{text} does not apply to any resource in its statement, and would have no effect: it acts on {what}, so it needs \
             a resource such as arn:aws:s3:::{bucket}{end}"
        ));
    }
    let lists = [S3Action::ListBucket, S3Action::ListBucketVersions, S3Action::ListBucketMultipartUploads];
    if statement.denies
        && statement.conditions.iter().any(needs_prefix)
        && !applying.any(|action| lists.contains(action))
    {
        return Err(format!(
            "{text} would never be denied, because only listings have an s3:prefix: give it a statement without that \
             condition, in which a folder is the resource arn:aws:s3:::{bucket}/FOLDER/*"
        ));
    }
    Ok(())
}

/// The pattern's first segment is known to fit the bucket.
fn names_files(pattern: &str) -> bool {
    pattern.split_once('/').map_or(pattern.ends_with('*'), |(_, key)| !key.is_empty())
}

fn needs_prefix(condition: &v1::PolicyCondition) -> bool {
    condition.fact == "s3:prefix"
        && match condition.test() {
            PolicyTest::Equals | PolicyTest::Like => !condition.if_exists,
            PolicyTest::Absent => condition.values.iter().all(|value| value == "false"),
            _ => false,
        }
}
