//! Asks for the rest of an object whose body broke off.

use http::StatusCode;

use super::retry::Retries;
use super::{S3Call, S3Client, S3Error, S3Response};

/// What has not arrived yet of a response to `GetObject`.
pub(super) struct Remainder {
    client: S3Client,
    bucket: String,
    key: String,
    version: Option<String>,
    /// Those of the first request, but for its range.
    headers: Vec<(String, String)>,
    accepts_gzip: bool,
    etag: String,
    /// Offsets in the object. `end` is exclusive.
    next: u64,
    end: u64,
    /// Since the last byte arrived.
    retries: Retries,
}

impl Remainder {
    /// None without a strong ETag and a length, which make sure that the pieces are of one object.
    pub fn of(client: &S3Client, call: &S3Call<'_>, response: &S3Response) -> Option<Self> {
        if !call.reads_object() {
            return None;
        }
        let etag = response.header("etag").filter(|etag| !etag.starts_with("W/"))?.to_owned();
        let (next, end) = range(response)?;
        let version = call.query.iter().find(|pair| pair.0 == "versionId").map(|pair| pair.1.to_owned());
        let headers = (call.headers.iter())
            .filter(|pair| !["range", "if-match"].iter().any(|name| name.eq_ignore_ascii_case(pair.0)))
            .map(|pair| (pair.0.to_owned(), pair.1.to_owned()))
            .collect();
        let (client, bucket, key) = (client.clone(), call.bucket.to_owned(), call.key.to_owned());
        let (accepts_gzip, retries) = (call.accepts_gzip, Retries::default());
        Some(Self { client, bucket, key, version, headers, accepts_gzip, etag, next, end, retries })
    }

    pub fn arrived(&mut self, bytes: usize) {
        if bytes > 0 {
            self.next = self.next.saturating_add(bytes as u64);
            self.retries = Retries::default();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.next >= self.end
    }

    /// The response with the rest, after `error` ended the last one. None if the object has changed, or the server sends
    /// something else.
    pub async fn fetch(&mut self, error: S3Error) -> Result<Option<S3Response>, S3Error> {
        self.retries.wait(&self.client, &self.bucket, error.into()).await?;
        let wanted = format!("bytes={}-{}", self.next, self.end - 1);
        let mut headers = vec![("range", wanted.as_str()), ("if-match", self.etag.as_str())];
        headers.extend(self.headers.iter().map(|pair| (pair.0.as_str(), pair.1.as_str())));
        let query = Vec::from_iter(self.version.as_deref().map(|version| ("versionId", version)));
        let call = S3Call {
            bucket: &self.bucket,
            key: &self.key,
            query: &query,
            headers: &headers,
            accepts_gzip: self.accepts_gzip,
            ..S3Call::default()
        };
        match self.client.head(&call, &mut self.retries).await {
            Ok(rest) => {
                let is_same = rest.header("etag") == Some(self.etag.as_str());
                Ok((is_same && range(&rest) == Some((self.next, self.end))).then_some(rest))
            }
            Err(error) if error.retryable => Err(error),
            Err(_) => Ok(None),
        }
    }
}

/// Where in its object a body begins and ends.
fn range(response: &S3Response) -> Option<(u64, u64)> {
    let Some(text) = response.header("content-range") else {
        let length = response.length()?;
        return (response.status == StatusCode::OK).then_some((0, length));
    };
    let (first, last) = text.strip_prefix("bytes ")?.split_once('/')?.0.split_once('-')?;
    let (first, end) = (first.parse::<u64>().ok()?, last.parse::<u64>().ok()?.checked_add(1)?);
    response.length().is_none_or(|length| end.checked_sub(first) == Some(length)).then_some((first, end))
}
