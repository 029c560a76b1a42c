//! Writes, relabels and deletes objects, each only while it is the one that was compared.
//!
//! Not every server honours `If-Match` and `If-None-Match`, and most that do not say nothing. So the object is also looked at again
//! just before.

use std::cell::Cell;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use dfs_client::v1::FileInfo;
use dfs_client::{ErrorCode, ReadStream};
use dfs_types::percent;
use futures::{Stream, TryStreamExt as _, stream};
use http::{Method, StatusCode};
use md5::{Digest as _, Md5};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tool_kit::{CliError, blocking};

use super::object::{self, STAMP};
use super::{MAX_RESPONSE_BYTES, S3Destination, document, refused, split};
use crate::mirror::files::{Side, Transfers, content_id};
use crate::mirror::marker::{MARKER, Markers};
use crate::mirror::report::stop;
use crate::s3_remote::{S3Call, S3Error};

const MIN_PART_BYTES: u64 = 16 << 20;
const MAX_PARTS: u64 = 10_000;
/// Of the parts of one file that are in flight. A larger part goes alone.
const MAX_BYTES_IN_FLIGHT: u64 = 64 << 20;
/// What `CopyObject` takes.
const MAX_COPY_BYTES: u64 = 5 << 30;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InitiateMultipartUploadResult {
    upload_id: String,
}

/// One object that is being changed.
struct ObjectWrite<'a> {
    destination: &'a S3Destination,
    path: &'a str,
    /// What was compared.
    listed: Option<&'a FileInfo>,
    /// Of the object afterwards. None for a delete.
    stamp: Option<String>,
}

impl S3Destination {
    pub(in crate::mirror) async fn send(
        &self,
        transfers: &Transfers,
        content: ReadStream,
        (path, listed): (&str, Option<&FileInfo>),
        markers: &Markers,
    ) -> Result<(), CliError> {
        let file = content.info.clone();
        self.check_not_the_source(path, &file, markers)?;
        let (marker, id) = (markers.value(path, file.version), content_id(&file));
        let write =
            ObjectWrite { destination: self, path, listed, stamp: Some(object::stamp(&file, &marker, &id)) };
        let headers = object::headers(&file, &marker, &id);
        let mut headers = borrowed(&headers);
        let (bucket, key) = self.locate(path);
        let put = S3Call { method: Method::PUT, bucket, key: &key, ..S3Call::default() };
        let part_bytes = file.size.div_ceil(MAX_PARTS).max(MIN_PART_BYTES);
        let mut parts = std::pin::pin!(parts(content, part_bytes));
        transfers.progress.add_total(file.size);
        if file.size <= part_bytes {
            let body = parts.try_next().await?.unwrap_or_default();
            let md5 = md5_of(&body).await?;
            headers.push(("content-md5", md5.as_str()));
            // Before the last look at the object, so that little time passes between that and the write.
            let _reservation = self.client.wait_to_send(file.size).await;
            write.commit(S3Call { headers: &headers, body, ..put }).await?;
            transfers.add_sent_to_s3(file.size);
            return Ok(());
        }

        let begin =
            S3Call { method: Method::POST, query: &[("uploads", "")], headers: &headers, ..put.clone() };
        let InitiateMultipartUploadResult { upload_id } = self.client.xml(&begin).await.map_err(refused)?;
        let query = [("uploadId", upload_id.as_str())];
        let upload = S3Call { query: &query, ..put };
        let mut number = 0;
        let sent = parts.map_ok(|body| {
            number += 1;
            self.send_part(transfers, &upload, number, body)
        });
        let in_flight = (MAX_BYTES_IN_FLIGHT / part_bytes).max(1) as usize;
        let outcome = match sent.try_buffered(in_flight).try_collect::<Vec<String>>().await {
            Ok(list) => {
                let body = document("CompleteMultipartUpload", &list.concat());
                write.commit(S3Call { method: Method::POST, body, ..upload.clone() }).await
            }
            Err(error) => Err(error),
        };
        if outcome.is_err() {
            // If this fails too, the parts are left to the server's lifecycle rules.
            let _ = self.client.request(&S3Call { method: Method::DELETE, ..upload }).await;
        }
        outcome
    }

    /// Returns its element in the list of parts.
    async fn send_part(
        &self,
        transfers: &Transfers,
        upload: &S3Call<'_>,
        number: u32,
        body: Bytes,
    ) -> Result<String, CliError> {
        let (number, md5, bytes) = (number.to_string(), md5_of(&body).await?, body.len() as u64);
        let mut query = vec![("partNumber", number.as_str())];
        query.extend_from_slice(upload.query);
        let headers = [("content-md5", md5.as_str())];
        let call = S3Call { query: &query, headers: &headers, body, ..upload.clone() };
        let _reservation = self.client.wait_to_send(bytes).await;
        let response = self.client.request(&call).await.map_err(refused)?;
        transfers.add_sent_to_s3(bytes);
        let etag = quick_xml::escape::escape(response.header("etag").unwrap_or_default());
        Ok(format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"))
    }

    /// Copies the object onto itself with other metadata and tags. False: it must be sent again.
    pub(in crate::mirror) async fn relabel(
        &self,
        source: Side<'_>,
        file: &FileInfo,
        copy: &FileInfo,
    ) -> Result<bool, CliError> {
        if file.tags.is_empty() && object::tags_differ(file, copy) {
            // A listing shows no tags to a caller who may not read them, while this call fails.
            match source.client.tags(&file.path).await {
                Err(error) if error.code != ErrorCode::NotFound => return Err(source.error(error)),
                _ => {}
            }
        }
        // Sending the content again would not bring the tags along.
        let failed = || match file.tags.is_empty() || object::accepted_labels_differ(file, copy) {
            true => Ok(false),
            false => Err(object::tags_refused(file)),
        };
        if file.size > MAX_COPY_BYTES {
            return failed();
        }
        ObjectWrite { destination: self, path: &copy.path, listed: Some(copy), stamp: None }.check().await?;
        let (bucket, key) = self.locate(&copy.path);
        let from = format!("/{bucket}/{}", percent::encode(&key, false));
        let headers = object::headers(file, object::entry(copy, MARKER), &copy.content_hash);
        let mut headers = borrowed(&headers);
        headers.extend([
            ("x-amz-copy-source", from.as_str()),
            ("x-amz-copy-source-if-match", object::etag(copy)),
        ]);
        headers.extend([("x-amz-metadata-directive", "REPLACE"), ("x-amz-tagging-directive", "REPLACE")]);
        let call = S3Call { method: Method::PUT, bucket, key: &key, headers: &headers, ..S3Call::default() };
        match self.client.xml::<IgnoredAny>(&call).await {
            Err(error) if error.retryable => Err(refused(error)),
            Err(_) => failed(),
            Ok(_) => Ok(true),
        }
    }

    pub(in crate::mirror) async fn delete(&self, copy: &FileInfo) -> Result<(), CliError> {
        let (bucket, key) = self.locate(&copy.path);
        let write = ObjectWrite { destination: self, path: &copy.path, listed: Some(copy), stamp: None };
        write.commit(S3Call { method: Method::DELETE, bucket, key: &key, ..S3Call::default() }).await
    }

    /// Through the source's own gateway each copy would be a new file to copy, without end.
    fn check_not_the_source(&self, path: &str, file: &FileInfo, markers: &Markers) -> Result<(), CliError> {
        let (bucket, key) = split(path);
        let (Some(original), Some((origin, _))) =
            (key.strip_prefix(&self.prefix), object::entry(file, STAMP).split_once(':'))
        else {
            return Ok(());
        };
        let is_own_copy = origin == markers.origin(&format!("/{bucket}/{original}"));
        if is_own_copy && self.bucket_for(bucket) == bucket && file.origin.is_none() {
            let message = "this is the mirror's own copy, so the S3 server is the source's gateway: name another one with \
                           --s3-endpoint. If it was only copied back from there, write it again without `dfs-mirror`";
            return Err(stop("conflict", message));
        }
        Ok(())
    }
}

impl ObjectWrite<'_> {
    async fn check(&self) -> Result<(), CliError> {
        let now = self.destination.find(self.path, true).await?;
        if now.as_ref() == self.listed { Ok(()) } else { Err(changed()) }
    }

    async fn commit(&self, call: S3Call<'_>) -> Result<(), CliError> {
        self.check().await?;
        let (of_writes, of_deletes) = &self.destination.takes_conditions;
        let takes_conditions = if self.stamp.is_some() { of_writes } else { of_deletes };
        let Err(error) = self.send_conditionally(&call, takes_conditions).await else { return Ok(()) };
        if !matches!(error.status, Some(StatusCode::PRECONDITION_FAILED | StatusCode::NOT_FOUND)) {
            return Err(refused(error));
        }
        // The request may have been sent twice.
        let now = self.destination.find(self.path, true).await?;
        match now.as_ref().map(|copy| object::entry(copy, STAMP)) == self.stamp.as_deref() {
            true => Ok(()),
            false if now.as_ref() == self.listed => Err(refused(error)),
            false => Err(changed()),
        }
    }

    async fn send_conditionally(
        &self,
        call: &S3Call<'_>,
        takes_conditions: &Cell<bool>,
    ) -> Result<(), S3Error> {
        let condition = self.listed.map_or(("if-none-match", "*"), |copy| ("if-match", object::etag(copy)));
        if !takes_conditions.get() || condition.1.is_empty() {
            return self.send(call).await;
        }
        let mut headers = vec![condition];
        headers.extend_from_slice(call.headers);
        match self.send(&S3Call { headers: &headers, ..call.clone() }).await {
            Err(error) if error.status == Some(StatusCode::NOT_IMPLEMENTED) => {
                self.send(call).await.inspect(|_| takes_conditions.set(false))
            }
            outcome => outcome,
        }
    }

    async fn send(&self, call: &S3Call<'_>) -> Result<(), S3Error> {
        let client = &self.destination.client;
        match call.method == Method::POST {
            // `CompleteMultipartUpload` can fail in the body of a 200.
            true => client.xml::<IgnoredAny>(call).await.map(drop),
            false => client.bytes(call, MAX_RESPONSE_BYTES).await.map(drop),
        }
    }
}

fn changed() -> CliError {
    stop(
        "conflict",
        "the object has changed at the S3 server meanwhile, and stays: the next pass compares it again",
    )
}

fn borrowed(headers: &[(String, String)]) -> Vec<(&str, &str)> {
    headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

/// A part is given out only when the next piece or the end has come. So the last one comes after every check of the read.
fn parts(content: ReadStream, part_bytes: u64) -> impl Stream<Item = Result<Bytes, CliError>> {
    let capacity = part_bytes.min(content.info.size) as usize;
    stream::try_unfold(Some((Box::pin(content), Bytes::new())), move |state| async move {
        let Some((mut content, mut piece)) = state else { return Ok::<_, CliError>(None) };
        let mut part = BytesMut::with_capacity(capacity);
        loop {
            part.extend_from_slice(&piece.split_to(piece.len().min(part_bytes as usize - part.len())));
            if !piece.is_empty() {
                return Ok(Some((part.freeze(), Some((content, piece)))));
            }
            match content.try_next().await.map_err(|error| CliError::from(error.context("source")))? {
                Some(next) => piece = next,
                None => return Ok(Some((part.freeze(), None))),
            }
        }
    })
}

/// Buckets with Object Lock demand it.
pub(super) fn content_md5(body: &[u8]) -> String {
    STANDARD.encode(Md5::digest(body))
}

async fn md5_of(body: &Bytes) -> Result<String, CliError> {
    let body = body.clone();
    blocking(move || content_md5(&body)).await
}
