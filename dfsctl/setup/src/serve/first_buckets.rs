//! The buckets that `DFS_BUCKETS` names. Each start creates those that are missing, and changes or deletes none.

use dfs_client::{BucketOptions, Client, ErrorCode};
use dfs_types::BucketName;

use super::variables::{self, BUCKETS};
use crate::{CliError, Output};

#[derive(Clone, Debug)]
pub(super) struct FirstBuckets(Vec<BucketName>);

impl FirstBuckets {
    pub(super) fn from_variables() -> Result<Self, CliError> {
        Self::parse(&variables::read(BUCKETS, &|name| std::env::var_os(name))?.unwrap_or_default())
    }

    fn parse(list: &str) -> Result<Self, CliError> {
        // `docker --env-file` leaves quotes in a value.
        let names = list.split(|c: char| ",;\"'".contains(c) || c.is_whitespace());
        let names =
            names.filter(|name| !name.is_empty()).map(|name| BucketName::new(name.trim_end_matches('/')));
        let names = names.collect::<Result<_, _>>();
        names.map(Self).map_err(|error| CliError::usage(format!("{BUCKETS}: {}", error.message)))
    }

    pub(super) async fn create(&self, client: &Client, output: Output) -> Result<(), CliError> {
        for name in self.0.iter().map(BucketName::as_str) {
            match client.bucket(name).await {
                Ok(_) => {}
                Err(error) if error.code == ErrorCode::BucketNotFound => {
                    let created = client.create_bucket(name, BucketOptions::default()).await;
                    created.map_err(|error| error.context(format!("{BUCKETS}: creating {name}")))?;
                    output.note(format!("made the bucket {name}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_separated_as_people_write_lists() {
        let FirstBuckets(names) = FirstBuckets::parse("\"one, two/;three\r\nfour,\"").unwrap();
        assert!(names.iter().map(BucketName::as_str).eq(["one", "two", "three", "four"]));
        assert!(FirstBuckets::parse("").unwrap().0.is_empty());
        assert!(FirstBuckets::parse("one,two:public").unwrap_err().message.contains("two:public"));
    }
}
