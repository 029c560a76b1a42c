//! Answers to operations that can take long. After a few seconds the head of the answer is sent, and then a space from time to
//! time, as S3 does. So nobody takes the connection for a dead one. An error then stands in the body.

use std::convert::Infallible;
use std::future::{Future, ready};
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt as _, TryFutureExt as _, stream};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use server_kit::request_id::{self, RequestIdText};
use tokio::time::timeout;

use super::error::S3Error;
use super::xml::{FIRST_LINE, Writer};

/// The time until the head is sent, and between two spaces.
const PAUSE: Duration = Duration::from_secs(5);
/// The time until the head is sent, if the work decides what is in it. Clients and proxies wait for a minute by default.
const HEAD_PAUSE: Duration = Duration::from_secs(50);

/// Answers the document that `work` makes. If the caller goes away, the work ends where it is.
///
/// # Errors
/// That of the work, if it fails soon.
pub async fn answer(
    work: impl Future<Output = Result<Writer, S3Error>> + Send + 'static,
) -> Result<Response, S3Error> {
    answer_with(PAUSE, PAUSE, work.map_ok(|document| (HeaderMap::new(), document))).await
}

/// The same for work that makes headers too, such as the id of a new version. They are lost only if it takes very long.
///
/// # Errors
/// As [`answer`].
pub async fn answer_with_headers(
    work: impl Future<Output = Result<(HeaderMap, Writer), S3Error>> + Send + 'static,
) -> Result<Response, S3Error> {
    answer_with(HEAD_PAUSE, PAUSE, work).await
}

async fn answer_with(
    head_pause: Duration,
    pause: Duration,
    work: impl Future<Output = Result<(HeaderMap, Writer), S3Error>> + Send + 'static,
) -> Result<Response, S3Error> {
    let mut work = Box::pin(request_id::carry(work));
    if let Ok(done) = timeout(head_pause, &mut work).await {
        return done.map(IntoResponse::into_response);
    }
    let id = request_id::current();
    let first = stream::once(ready(Bytes::from_static(FIRST_LINE.as_bytes())));
    let rest = stream::unfold(Some(work), move |work| {
        let id = id.clone();
        async move {
            let mut work = work?;
            Some(match timeout(pause, &mut work).await {
                Ok(done) => (rest_of(done.map(|(_, document)| document), id.as_ref()), None),
                Err(_) => (Bytes::from_static(b" "), Some(work)),
            })
        }
    });
    let body = Body::from_stream(first.chain(rest).map(Ok::<_, Infallible>));
    Ok(([(CONTENT_TYPE, "application/xml")], body).into_response())
}

/// A document without its first line.
fn rest_of(done: Result<Writer, S3Error>, id: Option<&RequestIdText>) -> Bytes {
    let document = done.unwrap_or_else(|error| {
        let mut document = Writer::new();
        error.write(&mut document, id);
        document
    });
    document.finish().slice(FIRST_LINE.len()..)
}

#[cfg(test)]
mod tests {
    use super::super::xml::Element;
    use super::*;
    use tokio::sync::oneshot;

    fn document() -> Writer {
        let mut document = Writer::new();
        document.text("Done", "1");
        document
    }

    fn error() -> S3Error {
        S3Error::new("InvalidPart", "why")
    }

    /// Reads an answer to work that ends only after two spaces were sent.
    async fn slow(done: Result<Writer, S3Error>) -> Element {
        let (end, ended) = oneshot::channel::<Result<Writer, S3Error>>();
        let work =
            async move { ended.await.unwrap() }.map_ok(|document: Writer| (HeaderMap::new(), document));
        let answer = answer_with(Duration::from_millis(1), Duration::from_millis(1), work).await.unwrap();
        let mut body = answer.into_body().into_data_stream();
        let mut sent = Vec::new();
        for _ in 0..3 {
            sent.extend(body.next().await.unwrap().unwrap());
        }
        assert_eq!(sent, format!("{FIRST_LINE}  ").as_bytes());
        assert!(end.send(done).is_ok());
        while let Some(more) = body.next().await {
            sent.extend(more.unwrap());
        }
        Element::read(&sent).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn headers_outlast_a_change_of_the_leader() {
        let work = async {
            tokio::time::sleep(Duration::from_secs(30)).await;
            Ok((HeaderMap::from_iter([(http::header::ETAG, 7.into())]), document()))
        };
        assert_eq!(answer_with_headers(work).await.unwrap().headers()["etag"], "7");
    }

    #[tokio::test]
    async fn a_slow_answer_is_the_same_document_behind_spaces() {
        let quick = answer(ready(Ok(document()))).await.unwrap();
        let quick = axum::body::to_bytes(quick.into_body(), 1000).await.unwrap();
        assert_eq!(quick, document().finish());
        assert_eq!(answer(ready(Err(error()))).await.unwrap_err(), error());

        assert_eq!(slow(Ok(document())).await.name, "Done");
        assert_eq!(slow(Err(error())).await.text_of("Code"), Some("InvalidPart"));
    }
}
