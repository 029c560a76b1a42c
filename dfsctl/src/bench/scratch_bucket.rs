//! The bucket of one run of `dfsctl bench cluster`. It has a random name, so it is never one that a user has.
//!
//! Only keys below the run's own random prefix are deleted: an object that another client has put there keeps the bucket alive.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_types::{ErrorCode, percent};
use http::{Method, StatusCode};

use super::s3_client::{Connection, element};
use super::s3_server::{DEFAULT_REGION, Server};
use super::turn::random_name;
use crate::CliError;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The removal is given up if its attempts have failed for so long. A put that was cut off may still commit in that time.
const PATIENCE: Duration = Duration::from_secs(15);
/// The same for `SlowDown`, with which a gateway of release 1.0.0-rc.2 answers until it has purged the trash.
const SLOW_DOWN_PATIENCE: Duration = Duration::from_secs(600);

pub(super) struct ScratchBucket {
    server: Arc<Server>,
    pub name: String,
}

pub(super) enum CreateError {
    /// There is no such bucket, or it is not this run's.
    NotCreated(CliError),
    Unknown(CliError),
}

#[derive(Debug, PartialEq)]
struct ListedObject<'a> {
    /// As the XML has it, escaped.
    key: &'a str,
    version: Option<&'a str>,
}

impl ScratchBucket {
    pub fn new(server: Arc<Server>) -> Self {
        Self { server, name: format!("dfs-bench-{}", random_name()) }
    }

    /// Returns the header `Server` of the response.
    pub async fn create(&self) -> Result<Option<String>, CreateError> {
        let hint = match self.server.has_tls() {
            true => {
                "check that an S3 server listens there with TLS. If a private CA has signed its certificate, name that CA in AWS_CA_BUNDLE"
            }
            false => "check that an S3 server listens there",
        };
        let connected = self.server.connect().await;
        let mut connection = connected.map_err(|error| CreateError::NotCreated(error.with_hint(hint)))?;
        self.require_unused(&mut connection).await.map_err(CreateError::NotCreated)?;
        let configuration = match self.server.region() {
            DEFAULT_REGION => String::new(),
            region => format!(
                "<CreateBucketConfiguration><LocationConstraint>{region}</LocationConstraint>\
                 </CreateBucketConfiguration>"
            ),
        };
        let path = format!("/{}", self.name);
        let (answer, _) =
            connection.call(Method::PUT, &path, &configuration).await.map_err(CreateError::Unknown)?;
        match answer.succeeded(&path) {
            Ok(_) => {
                // Nothing is stored unless the clean-up can list it.
                self.list(&mut connection, "").await.map_err(CreateError::Unknown)?;
                Ok(answer.product.and_then(|product| product.to_str().ok().map(str::to_owned)))
            }
            Err(error) if answer.status.is_server_error() => Err(CreateError::Unknown(error)),
            Err(error) => Err(CreateError::NotCreated(error.with_hint(match answer.status {
                StatusCode::FORBIDDEN => {
                    "the benchmark needs S3 credentials that may create and delete a bucket"
                }
                _ => "check the scheme and the port of the endpoint, and AWS_REGION",
            }))),
        }
    }

    /// If the endpoint's host name has a bucket in it, every path of the run would be an object in that bucket.
    async fn require_unused(&self, connection: &mut Connection) -> Result<(), CliError> {
        let (answer, _) = connection.call(Method::GET, &format!("/{}?list-type=2", self.name), "").await?;
        if answer.status.is_success()
            || (answer.status == StatusCode::NOT_FOUND && !answer.is_no_such_bucket())
        {
            return Err(self.not_s3());
        }
        Ok(())
    }

    fn not_s3(&self) -> CliError {
        CliError::failed(format!("{} does not treat /{} as a bucket", self.server.address(), self.name))
            .with_hint("the endpoint must be that of an S3 server, without a bucket in its host name")
    }

    /// Deletes all versions below `prefix`, and then the bucket. `progress` is told of each page that is deleted.
    pub async fn remove(&self, prefix: &str, mut progress: impl FnMut(usize)) -> Result<(), CliError> {
        let (mut first_failure, mut first_slow_down) = (None, None);
        loop {
            let error = match self.try_to_remove(prefix, &mut progress).await {
                Ok(None) => return Ok(()),
                Ok(Some(key)) => {
                    let message = format!("it has the object {key}, which this run did not put");
                    return Err(CliError::failed(message).with_hint("the objects of this run are deleted"));
                }
                Err(error) => error,
            };
            let (first, patience) = match error.code == ErrorCode::Overloaded.as_str() {
                true => (&mut first_slow_down, SLOW_DOWN_PATIENCE),
                false => (&mut first_failure, PATIENCE),
            };
            if first.get_or_insert_with(Instant::now).elapsed() > patience {
                return Err(error);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the key of a foreign object, if one is in the way.
    async fn try_to_remove(
        &self,
        prefix: &str,
        progress: &mut impl FnMut(usize),
    ) -> Result<Option<String>, CliError> {
        let mut connection = self.server.connect().await?;
        let (mut after, mut foreign) = (String::new(), None);
        loop {
            let Some(page) = self.list(&mut connection, &after).await? else { return Ok(None) };
            let objects = listed_objects(&page);
            let last = objects.last().map(|object| unescape(object.key));
            let (own, others): (Vec<_>, Vec<_>) =
                objects.into_iter().partition(|object| object.key.starts_with(prefix));
            foreign = foreign.or(others.first().map(|object| unescape(object.key)));
            if !own.is_empty() {
                self.delete(&mut connection, &own).await?;
                progress(own.len());
            }
            // Further versions of the last key are skipped. They keep the bucket alive, and the next attempt finds them.
            match last {
                Some(last) if last > after && element(&page, "IsTruncated") == Some("true") => after = last,
                _ => break,
            }
        }
        if foreign.is_none() {
            let path = format!("/{}", self.name);
            let (answer, _) = connection.call(Method::DELETE, &path, "").await?;
            if !answer.is_no_such_bucket() {
                answer.succeeded(&path)?;
            }
        }
        Ok(foreign)
    }

    /// A page of versions, or of objects if the server lists no versions. None: the bucket does not exist.
    async fn list(&self, connection: &mut Connection, after: &str) -> Result<Option<String>, CliError> {
        let marker = |name: &str| match after {
            "" => String::new(),
            after => format!("&{name}={}", percent::encode(after, true)),
        };
        let mut path = format!("/{}?versions={}", self.name, marker("key-marker"));
        let (mut answer, mut page) = connection.call(Method::GET, &path, "").await?;
        if answer.status.is_client_error() || answer.status == StatusCode::NOT_IMPLEMENTED {
            path = format!("/{}?list-type=2{}", self.name, marker("start-after"));
            (answer, page) = connection.call(Method::GET, &path, "").await?;
        }
        if answer.is_no_such_bucket() {
            return Ok(None);
        }
        answer.succeeded(&path)?;
        let is_listing = page.contains("<ListVersionsResult") || page.contains("<ListBucketResult");
        if is_listing { Ok(Some(page)) } else { Err(self.not_s3()) }
    }

    async fn delete(
        &self,
        connection: &mut Connection,
        objects: &[ListedObject<'_>],
    ) -> Result<(), CliError> {
        let mut document = String::from("<Delete><Quiet>true</Quiet>");
        for ListedObject { key, version } in objects {
            let version = version.map(|id| format!("<VersionId>{id}</VersionId>")).unwrap_or_default();
            write!(document, "<Object><Key>{key}</Key>{version}</Object>")
                .expect("invariant: a string takes text");
        }
        let path = format!("/{}?delete=", self.name);
        let (answer, result) = connection.call(Method::POST, &path, &(document + "</Delete>")).await?;
        answer.succeeded(&path)?;
        element(&result, "Error").map_or(Ok(()), |error| {
            let [key, code] = ["Key", "Code"].map(|name| element(error, name).unwrap_or_default());
            Err(CliError::failed(format!("deleting {key}: the server answers {code}")))
        })
    }
}

/// Objects, versions and delete markers, in the order of their keys.
fn listed_objects(page: &str) -> Vec<ListedObject<'_>> {
    let entries = ["<Contents>", "<Version>", "<DeleteMarker>"].into_iter().flat_map(|tag| {
        let end = tag.replace('<', "</");
        page.split(tag).skip(1).filter_map(move |rest| Some(rest.split_once(&end)?.0))
    });
    let mut objects: Vec<_> = entries
        .filter_map(|entry| {
            Some(ListedObject { key: element(entry, "Key")?, version: element(entry, "VersionId") })
        })
        .collect();
    objects.sort_by_key(|object| object.key);
    objects
}

fn unescape(text: &str) -> String {
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    entities.iter().fold(text.to_owned(), |text, (entity, character)| text.replace(entity, character))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// MinIO has the version's id behind other elements, and servers differ in the order of markers and versions.
    #[test]
    fn a_page_has_versions_and_delete_markers_in_any_order() {
        let page = "<KeyMarker>z</KeyMarker><Version><VersionId>2</VersionId><Key>b</Key></Version>\
                    <DeleteMarker><Key>a</Key><Size>0</Size><VersionId>1</VersionId></DeleteMarker>\
                    <Contents><Key>c&amp;</Key></Contents>";
        let expected = [("a", Some("1")), ("b", Some("2")), ("c&amp;", None)];
        assert_eq!(listed_objects(page), expected.map(|(key, version)| ListedObject { key, version }));
        assert_eq!(unescape("c&amp;lt;"), "c&lt;");
    }
}
