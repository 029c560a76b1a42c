//! Finds Deny statements that protect less than they seem to. The cluster has them because they do deny something, or because
//! an earlier release stored them.

use s3_protocol::bucket_policy::{Effect, PolicyDocument, Statement};

pub(crate) fn of(policy: &str) -> Vec<String> {
    let Ok(document) = serde_json::from_str::<PolicyDocument>(policy) else { return Vec::new() };
    document
        .statement
        .0
        .iter()
        .filter(|statement| statement.effect == Effect::Deny)
        .flat_map(warnings)
        .collect()
}

fn warnings(statement: &Statement) -> Vec<String> {
    let Some(action) = statement.action.0.iter().find(|action| sounds_like_files(action)) else {
        return Vec::new();
    };
    let resources = &statement.resource.0;
    let names_files = resources.iter().any(|resource| resource.contains(['/', '*']));
    let folders = resources.iter().filter(|resource| !names_files || resource.ends_with('/'));
    let warning = |folder: &String| {
        let files = format!("{}/*", folder.trim_end_matches('/'));
        (!resources.contains(&files)).then(|| {
            format!("the Deny of {action} on {folder} does not protect the files in it: they are {files}")
        })
    };
    let padded =
        resources.iter().filter(|resource| resource.ends_with(char::is_whitespace)).map(|resource| {
            format!("the Deny of {action} on {resource:?} protects only keys that end in a blank")
        });
    folders.filter_map(warning).chain(padded).collect()
}

fn sounds_like_files(action: &str) -> bool {
    let action = action.to_ascii_lowercase();
    (action.contains("object") && !action.contains("bucket"))
        || ["*", "get*", "put*", "delete*"].contains(&action.trim_start_matches("s3:"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_deny_that_misses_the_files_gets_a_warning() {
        for (action, resources, count) in [
            ("s3:DeleteObject", &["b"][..], 1),
            ("s3:DeleteObject", &["b/* "], 1),
            ("s3:Delete*", &["b"], 1),
            ("s3:GetObject", &["b/private/"], 1),
            ("s3:GetObject", &["b/private/", "b/private/*"], 0),
            ("s3:*", &["b", "b/*"], 0),
            ("s3:DeleteBucket", &["b"], 0),
        ] {
            let policy = serde_json::json!({
                "Statement": { "Effect": "Deny", "Principal": "*", "Action": action, "Resource": resources }
            });
            assert_eq!(super::of(&policy.to_string()).len(), count, "{policy}");
        }
    }
}
