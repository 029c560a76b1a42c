//! Tags of objects and buckets. Requests have them in a header, written like a query, or in a document. Answers have them in a
//! document.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_types::limits::{MAX_BUCKET_TAGS, MAX_TAGS};
use dfs_types::tags::{self, Tags};
use http::{HeaderMap, StatusCode};

use super::error::S3Error;
use super::request::Request;
use super::versions;
use super::xml::{Element, Writer};
use crate::{percent, signed};

/// The tags that a request wants to give to the object that it brings.
///
/// # Errors
/// `InvalidArgument` for what is no query, `InvalidTag` for tags that S3 does not allow.
pub fn of_headers(given: &HeaderMap) -> Result<Tags, S3Error> {
    let Some(header) = given.get("x-amz-tagging") else { return Ok(Tags::new()) };
    let pairs = percent::query(&signed::text(header));
    let pairs = pairs.ok_or_else(|| {
        S3Error::new("InvalidArgument", "x-amz-tagging must be NAME=VALUE&NAME=VALUE, percent-encoded")
    })?;
    checked(pairs, MAX_TAGS)
}

/// The tags of an object in a document, as the header would have them.
///
/// # Errors
/// As [`of_document`].
pub fn in_header(document: &Element) -> Result<String, S3Error> {
    Ok(as_query(&of_document(document, MAX_TAGS)?))
}

/// `NAME=VALUE&NAME=VALUE`
pub fn as_query<'t>(tags: impl IntoIterator<Item = (&'t String, &'t String)>) -> String {
    let encode = |text: &String| percent::encode(text, true);
    let pairs = tags.into_iter().map(|(name, value)| format!("{}={}", encode(name), encode(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// The tags in a document.
///
/// # Errors
/// `MalformedXML`, `InvalidTag`.
pub fn of_document(document: &Element, most: usize) -> Result<Tags, S3Error> {
    of_set(document.child("TagSet").filter(|_| document.name == "Tagging").ok_or_else(malformed)?, most)
}

fn malformed() -> S3Error {
    S3Error::new("MalformedXML", "the body is not a list of tags")
}

/// The same for the element that holds the tags.
///
/// # Errors
/// `MalformedXML`, `InvalidTag`.
pub fn of_set(set: &Element, most: usize) -> Result<Tags, S3Error> {
    let pair = |tag: &Element| Some((tag.text_of("Key")?.to_owned(), tag.text_of("Value")?.to_owned()));
    let pairs: Option<Vec<_>> = set.all("Tag").map(pair).collect();
    checked(pairs.ok_or_else(malformed)?, most)
}

fn checked(pairs: Vec<(String, String)>, most: usize) -> Result<Tags, S3Error> {
    let mut found = Tags::new();
    for (name, value) in pairs {
        if found.insert(name, value).is_some() {
            return Err(S3Error::new("InvalidTag", "two tags have the same name"));
        }
    }
    tags::check(&found, most).map_err(|error| S3Error::new("InvalidTag", error.message))?;
    Ok(found)
}

/// Sorted by name.
fn shown(tags: &Tags) -> Response {
    let mut document = Writer::new();
    document.open_answer("Tagging");
    document.open("TagSet");
    for (name, value) in tags {
        document.open("Tag");
        document.text("Key", name);
        document.text("Value", value);
        document.close("Tag");
    }
    document.close("TagSet");
    document.close("Tagging");
    document.into_response()
}

/// GET ?tagging of an object.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let tags = request.client().tags(request.file()?).await;
    Ok(of_version(request, shown(&tags.map_err(|error| versions::refusal(request, error))?)))
}

/// PUT ?tagging of an object.
pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    let tags = of_document(&request.document(body).await?, MAX_TAGS)?;
    set(request, &tags).await?;
    Ok(of_version(request, StatusCode::OK.into_response()))
}

/// DELETE ?tagging of an object.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    set(request, &Tags::new()).await?;
    Ok(of_version(request, StatusCode::NO_CONTENT.into_response()))
}

fn of_version(request: &Request, mut answer: Response) -> Response {
    versions::show(request.asked("versionId").unwrap_or_default(), answer.headers_mut());
    answer
}

async fn set(request: &Request, tags: &Tags) -> Result<(), S3Error> {
    let set = request.client().set_tags(request.file()?, tags).await;
    set.map(drop).map_err(|error| versions::refusal(request, error))
}

/// GET ?tagging of a bucket.
pub async fn get_of_bucket(request: &Request) -> Result<Response, S3Error> {
    let tags = request.client().bucket_tags(&request.address.bucket).await?;
    if tags.is_empty() {
        return Err(S3Error::new("NoSuchTagSet", "the bucket has no tags"));
    }
    Ok(shown(&tags))
}

/// PUT ?tagging of a bucket.
pub async fn put_of_bucket(request: &Request, body: Body) -> Result<Response, S3Error> {
    let tags = of_document(&request.document(body).await?, MAX_BUCKET_TAGS)?;
    request.client().set_bucket_tags(&request.address.bucket, &tags).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// DELETE ?tagging of a bucket.
pub async fn delete_of_bucket(request: &Request) -> Result<Response, S3Error> {
    request.client().set_bucket_tags(&request.address.bucket, &Tags::new()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderName, HeaderValue};

    type Read = Result<Vec<(String, String)>, &'static str>;

    fn listed(tags: Result<Tags, S3Error>) -> Read {
        tags.map(|tags| tags.into_iter().collect()).map_err(|error| error.code())
    }

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn tags_in_a_header_are_a_query() {
        let check = |text: &'static str| {
            let header = (HeaderName::from_static("x-amz-tagging"), HeaderValue::from_static(text));
            listed(of_headers(&HeaderMap::from_iter([header])))
        };
        assert_eq!(check("foo=a%2Bb&bar"), Ok(vec![pair("bar", ""), pair("foo", "a+b")]));
        assert_eq!(check(""), Ok(Vec::new()));
        assert_eq!(check("a=%zz"), Err("InvalidArgument"));
        assert_eq!(check("a=1&a=2"), Err("InvalidTag"));
        assert_eq!(check("a=1&b=&c=&d=&e=&f=&g=&h=&i=&j=&k="), Err("InvalidTag"));
        assert_eq!(listed(of_headers(&HeaderMap::new())), Ok(Vec::new()));
    }

    #[test]
    fn tags_in_a_document_have_names_and_values() {
        let check = |text: &str| listed(of_document(&Element::read(text.as_bytes()).unwrap(), 1));
        let tag = |name: &str| format!("<Tag><Key>{name}</Key><Value>1</Value></Tag>");
        let list = |tags: &str| format!("<Tagging><TagSet>{tags}</TagSet></Tagging>");
        assert_eq!(check(&list(&tag("a"))), Ok(vec![pair("a", "1")]));
        assert_eq!(check(&list("")), Ok(Vec::new()));
        assert_eq!(check(&list(&(tag("a") + &tag("a")))), Err("InvalidTag"));
        assert_eq!(check(&list(&(tag("a") + &tag("b")))), Err("InvalidTag"));
        assert_eq!(check(&list("<Tag><Key>a</Key></Tag>")), Err("MalformedXML"));
        assert_eq!(check("<Tagging/>"), Err("MalformedXML"));
        assert_eq!(check("<Other><TagSet/></Other>"), Err("MalformedXML"));
    }
}
