//! The paths for which an S3 server has objects, from `ListObjectsV2`.

use dfs_types::percent;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use tool_kit::CliError;
use tool_kit::address::Address;
use tool_kit::merge_join::SortedStream;

use super::{S3Destination, refused};
use crate::s3_remote::S3Call;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListBucketResult {
    #[serde(default)]
    contents: Vec<ListedObject>,
    is_truncated: bool,
    #[serde(default)]
    next_continuation_token: String,
    #[serde(default)]
    encoding_type: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedObject {
    key: String,
}

impl S3Destination {
    pub(in crate::mirror) fn listing(&self, folder: &Address) -> SortedStream<'_, String, ()> {
        let pages =
            stream::try_unfold((folder.clone(), Some(String::new())), move |(folder, token)| async move {
                let Some(token) = token else { return Ok::<_, CliError>(None) };
                let (paths, next) = self.page(&folder, &token, "1000").await?;
                let entries = paths.into_iter().map(|path| Ok::<_, CliError>((path, ())));
                Ok(Some((stream::iter(entries), (folder, next))))
            });
        pages.try_flatten().boxed_local()
    }

    pub(in crate::mirror) async fn is_empty(&self, folder: &Address) -> Result<bool, CliError> {
        // The first key may only mark the prefix.
        Ok(self.page(folder, "", "2").await?.0.is_empty())
    }

    /// Whether the server lists more than the folder's own marker.
    pub(in crate::mirror) async fn lists_below(&self, folder: &Address) -> Result<bool, CliError> {
        let (marker, mut token) = (folder.folder(), String::new());
        loop {
            let (paths, next) = self.page(folder, &token, "2").await?;
            match next {
                _ if paths.iter().any(|path| *path != marker) => return Ok(true),
                // A page may be empty where many keys have a delete marker.
                Some(next) => token = next,
                None => return Ok(false),
            }
        }
    }

    async fn page(
        &self,
        folder: &Address,
        token: &str,
        max_keys: &str,
    ) -> Result<(Vec<String>, Option<String>), CliError> {
        let prefix = format!("{}{}", self.prefix, folder.prefix());
        let mut query = vec![("list-type", "2"), ("encoding-type", "url"), ("prefix", prefix.as_str())];
        query.push(("max-keys", max_keys));
        query.extend((!token.is_empty()).then_some(("continuation-token", token)));
        let call = S3Call { bucket: self.bucket_for(&folder.bucket), query: &query, ..S3Call::default() };
        let page: ListBucketResult = self.client.xml(&call).await.map_err(refused)?;
        let (keys, next) =
            page.read(&prefix, token).map_err(|why| CliError::failed(format!("destination: {why}")))?;
        // The object that only marks the prefix as a folder stands for no file.
        let keys = keys.iter().map(|key| &key[self.prefix.len()..]).filter(|key| !key.is_empty());
        Ok((keys.map(|key| format!("/{}/{key}", folder.bucket)).collect(), next))
    }
}

impl ListBucketResult {
    /// The keys, and the next token unless they are the last.
    fn read(self, prefix: &str, token: &str) -> Result<(Vec<String>, Option<String>), &'static str> {
        let is_encoded = self.encoding_type == "url";
        let decode = |ListedObject { key }| {
            let key = if is_encoded { percent::decode(&key.replace('+', " ")) } else { Some(key) };
            key.filter(|key| key.starts_with(prefix)).ok_or("the server lists keys outside the prefix")
        };
        let keys = self.contents.into_iter().map(decode).collect::<Result<Vec<_>, _>>()?;
        let next = match keys.last() {
            _ if !self.is_truncated => None,
            // Ceph's token is the last key, and blanks around a text may not survive XML.
            Some(last) if last.trim() == self.next_continuation_token.trim() => Some(last.clone()),
            _ => Some(self.next_continuation_token),
        };
        match next {
            Some(next) if next.is_empty() || next == token => {
                Err("the server cannot continue a listing: it must support ListObjectsV2")
            }
            next => Ok((keys, next)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(key: &str, end: &str) -> Result<(Vec<String>, Option<String>), &'static str> {
        let xml = format!("<L><Contents><Key>{key}</Key></Contents><IsTruncated>true</IsTruncated>{end}</L>");
        quick_xml::de::from_str::<ListBucketResult>(&xml).unwrap().read("p/", "old")
    }

    #[test]
    fn a_listing_stays_in_its_prefix_and_advances() {
        let next = "<NextContinuationToken>new</NextContinuationToken>";
        let encoded = format!("{next}<EncodingType>url</EncodingType>");
        assert_eq!(read("p/a+%2B", &encoded), Ok((vec!["p/a +".into()], Some("new".into()))));
        assert_eq!(read("p/a+%2B", next).unwrap().0, ["p/a+%2B"]);
        for (key, end) in [("q/a", next), ("p/a", ""), ("p/a", next.replace("new", "old").as_str())] {
            assert!(read(key, end).is_err(), "{key} {end}");
        }
    }
}
