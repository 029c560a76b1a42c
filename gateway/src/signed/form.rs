//! A form of a web page that uploads a file (multipart/form-data, RFC 7578). The fields before the file are read as a whole,
//! because they say who has signed the form. The file streams. What comes behind it is ignored, as in S3, or
//! refused ([`Form::with_file_last`]).

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use bytes::{Buf as _, Bytes, BytesMut};
use dfs_types::limits::{BODY_DEADLINE_MS, MAX_FORM_BYTES};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use tokio::time::timeout;

use super::body::more;
use crate::fault::Fault;
use crate::telemetry;

/// The longest boundary that RFC 2046 allows.
const MAX_BOUNDARY_BYTES: usize = 70;
/// In the value of a field, this stands for the name of the file.
const FILE_NAME: &str = "${filename}";

/// A form, read up to its file.
pub struct Form {
    /// Names in lower case, and values.
    pub fields: Vec<(String, String)>,
    /// The content type of the file, if the form names one.
    pub file_type: Option<String>,
    pub(super) stream: BodyDataStream,
    pub(super) file: File,
}

/// The content of the file in a form.
pub(super) struct File {
    /// Bytes that have come in, and that nobody has looked at yet.
    rest: Bytes,
    /// The bytes that end the content.
    end: Vec<u8>,
    ended: bool,
    /// No field may come behind the file.
    is_last: bool,
}

/// Whether the body of a request is a form.
pub fn is_form(headers: &HeaderMap) -> bool {
    boundary(headers).is_some()
}

fn boundary(headers: &HeaderMap) -> Option<String> {
    let header = headers.get(CONTENT_TYPE)?.to_str().ok()?;
    let kind = header.split(';').next()?.trim();
    let boundary = parameter(header, "boundary").filter(|_| kind.eq_ignore_ascii_case("multipart/form-data"));
    boundary.filter(|boundary| (1..=MAX_BOUNDARY_BYTES).contains(&boundary.len()))
}

impl Form {
    /// # Errors
    /// [`Fault::TooLarge`], [`Fault::TooSlow`], and [`Fault::Malformed`] for a form without a file.
    pub async fn read(headers: &HeaderMap, body: Body) -> Result<Self, Fault> {
        let read = timeout(Duration::from_millis(BODY_DEADLINE_MS), Self::read_fields(headers, body)).await;
        read.map_err(|_| {
            telemetry::refused("time");
            Fault::TooSlow
        })?
    }

    async fn read_fields(headers: &HeaderMap, body: Body) -> Result<Self, Fault> {
        let boundary = boundary(headers).ok_or_else(|| Fault::malformed("the body is not a form"))?;
        let end = format!("\r\n--{boundary}").into_bytes();
        // Each boundary is found together with the line break before it. The first one has none, so one is added.
        let mut head = Head { stream: body.into_data_stream(), came: BytesMut::from("\r\n"), taken: 0 };
        let mut fields: Vec<(String, String)> = Vec::new();
        head.until(&end).await?;
        loop {
            // Two dashes behind a boundary mean that the form ends there.
            if !head.until(b"\r\n").await?.trim_ascii().is_empty() {
                return Err(Fault::malformed("the form has no field with the name file"));
            }
            let about = text(&head.until(b"\r\n\r\n").await?)?;
            let name = disposition(&about, "name").ok_or_else(|| Fault::malformed("a field has no name"))?;
            let name = name.to_ascii_lowercase();
            if name == "file" {
                name_file(&mut fields, &disposition(&about, "filename").unwrap_or_default())?;
                let file = File { rest: head.came.freeze(), end, ended: false, is_last: false };
                let file_type = header(&about, "content-type").map(str::to_owned);
                return Ok(Self { fields, file_type, stream: head.stream, file });
            }
            if fields.iter().any(|(known, _)| *known == name) {
                return Err(Fault::malformed(format!("the form has two fields with the name {name}")));
            }
            fields.push((name, text(&head.until(&end).await?)?));
        }
    }

    /// If a field comes behind the file, reading the file fails at its end.
    pub fn with_file_last(mut self) -> Self {
        self.file.is_last = true;
        self
    }

    /// The value of a field, by its name in lower case.
    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// Puts the name of the file where fields ask for it. Some browsers send its whole path.
fn name_file(fields: &mut [(String, String)], path: &str) -> Result<(), Fault> {
    let name = path.rsplit(['/', '\\']).next().unwrap_or_default();
    let lengths = fields.iter().map(|(_, value)| value.len() + value.matches(FILE_NAME).count() * name.len());
    if lengths.sum::<usize>() > MAX_FORM_BYTES {
        return Err(too_large());
    }
    for (_, value) in fields {
        *value = value.replace(FILE_NAME, name);
    }
    Ok(())
}

/// The beginning of a form.
struct Head {
    stream: BodyDataStream,
    /// Bytes that have come in, and that were not read yet.
    came: BytesMut,
    taken: usize,
}

impl Head {
    /// Reads everything up to these bytes, and leaves them out.
    async fn until(&mut self, end: &[u8]) -> Result<Bytes, Fault> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.came[searched..].windows(end.len()).position(|window| window == end) {
                let found = self.came.split_to(searched + at).freeze();
                self.came.advance(end.len());
                self.taken += found.len() + end.len();
                return if self.taken > MAX_FORM_BYTES { Err(too_large()) } else { Ok(found) };
            }
            searched = (self.came.len() + 1).saturating_sub(end.len());
            if self.taken + self.came.len() > MAX_FORM_BYTES {
                return Err(too_large());
            }
            let bytes = more(&mut self.stream).await?.ok_or(Fault::Incomplete)?;
            self.came.extend_from_slice(&bytes);
        }
    }
}

impl File {
    /// The next bytes of the content; none at its end.
    pub(super) async fn next(&mut self, stream: &mut BodyDataStream) -> Result<Option<Bytes>, Fault> {
        while !self.ended {
            let (length, ends) = find(&self.rest, &self.end);
            let content = self.rest.split_to(length);
            self.ended = ends;
            if !content.is_empty() {
                return Ok(Some(content));
            }
            if !ends {
                let bytes = more(stream).await?.ok_or(Fault::Incomplete)?;
                // What is left may be the beginning of the boundary.
                self.rest = match self.rest.is_empty() {
                    true => bytes,
                    false => [&self.rest[..], &bytes[..]].concat().into(),
                };
            }
        }
        let mut behind = self.rest.len();
        // Two dashes behind the boundary mean that the form ends there.
        let mut mark: Vec<u8> = self.rest.iter().skip(self.end.len()).take(2).copied().collect();
        while let Some(bytes) = more(stream).await? {
            let missing = 2 - mark.len();
            mark.extend(bytes.iter().take(missing));
            behind += bytes.len();
            if behind > MAX_FORM_BYTES {
                return Err(too_large());
            }
        }
        if self.is_last && mark != b"--" {
            return Err(Fault::malformed("the file must be the last field of the form"));
        }
        Ok(None)
    }
}

/// How many of these bytes are content, and whether the boundary follows them. Bytes at the end that may be the beginning of a
/// boundary do not count yet.
fn find(bytes: &[u8], end: &[u8]) -> (usize, bool) {
    let mut from = 0;
    while let Some(at) = bytes[from..].iter().position(|byte| *byte == b'\r') {
        let rest = &bytes[from + at..];
        if rest.starts_with(end) || end.starts_with(rest) {
            return (from + at, rest.len() >= end.len());
        }
        from += at + 1;
    }
    (bytes.len(), false)
}

/// A parameter of the header that says what a field is.
fn disposition(about: &str, name: &str) -> Option<String> {
    parameter(header(about, "content-disposition")?, name)
}

/// One of the headers that stand before the value of a field.
fn header<'a>(about: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = about.split("\r\n").filter_map(|line| line.split_once(':'));
    headers.find(|(known, _)| known.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// A parameter of a header, as `key` in `form-data; name="key"`.
fn parameter(header: &str, name: &str) -> Option<String> {
    let mut rest = header.split_once(';')?.1;
    loop {
        let (known, value) = rest.split_once('=')?;
        let (value, behind) = match value.trim_start().strip_prefix('"') {
            Some(value) => quoted(value)?,
            None => {
                let end = value.find(';').unwrap_or(value.len());
                (value[..end].trim().to_owned(), &value[end..])
            }
        };
        if known.trim().eq_ignore_ascii_case(name) {
            return Some(value);
        }
        rest = behind.trim_start().strip_prefix(';')?;
    }
}

/// A text up to its closing quote, and what stands behind that. A backslash only counts before a quote, because old browsers
/// send paths with backslashes.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut rest = text;
    loop {
        let (part, behind) = rest.split_once('"')?;
        rest = behind;
        match part.strip_suffix('\\') {
            Some(part) => value.extend([part, "\""]),
            None => {
                value.push_str(part);
                return Some((value, rest));
            }
        }
    }
}

fn text(bytes: &[u8]) -> Result<String, Fault> {
    let text = std::str::from_utf8(bytes).map(str::to_owned);
    text.map_err(|_| Fault::malformed("a field of the form is not UTF-8"))
}

fn too_large() -> Fault {
    Fault::TooLarge(MAX_FORM_BYTES as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signed::Incoming;
    use futures::stream;
    use http::HeaderValue;
    use std::convert::Infallible;

    fn headers(kind: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))])
    }

    /// The form comes in pieces of this length. Its fields and the file, which may have these lengths.
    async fn read(
        form: &str,
        piece: usize,
        lengths: (u64, u64),
    ) -> Result<(Vec<(String, String)>, Vec<u8>), Fault> {
        let pieces: Vec<_> = form.as_bytes().chunks(piece).map(Bytes::copy_from_slice).collect();
        let body = Body::from_stream(stream::iter(pieces.into_iter().map(Ok::<_, Infallible>)));
        let form = Form::read(&headers("multipart/form-data; boundary=xx"), body).await?;
        let (fields, mut incoming) = (form.fields.clone(), Incoming::of_form(form, lengths.0, lengths.1));
        let mut content = Vec::new();
        while let Some(bytes) = incoming.next().await? {
            content.extend_from_slice(&bytes);
        }
        Ok((fields, content))
    }

    fn field(about: &str, value: &str) -> String {
        format!("--xx\r\nContent-Disposition: form-data; {about}\r\n\r\n{value}\r\n")
    }

    #[tokio::test]
    async fn fields_come_first_and_the_file_streams() {
        let content = "line\r\n--x\r\r\n--x\n\r\n--";
        let form = [
            field("name=\"Key\"", "photos/${filename}"),
            field("name=acl; filename=\"a;b\"", ""),
            field("name=\"file\"; filename=\"C:\\x\\a \\\"b\\\".txt\"", content),
            field("name=\"submit\"", "ignored"),
            "--xx--\r\n".to_owned(),
        ];
        let form = form.concat();
        for piece in [1, 2, 3, 7, form.len()] {
            let (fields, file) = read(&form, piece, (0, 99)).await.unwrap();
            let want = [("key", "photos/a \"b\".txt"), ("acl", "")];
            let want = want.map(|(name, value)| (name.to_owned(), value.to_owned()));
            assert_eq!(fields, want, "pieces of {piece}");
            assert_eq!(String::from_utf8(file).unwrap(), content, "pieces of {piece}");
        }
    }

    #[tokio::test]
    async fn a_file_has_the_length_that_its_policy_allows() {
        let form = field("name=\"file\"", "12345") + "--xx--";
        assert_eq!(read(&form, 9, (5, 5)).await.unwrap().1, b"12345");
        assert!(matches!(read(&form, 9, (0, 4)).await, Err(Fault::TooLarge(4))));
        assert!(matches!(read(&form, 9, (6, 9)).await, Err(Fault::TooSmall(6))));
    }

    #[tokio::test]
    async fn forms_that_are_cut_short_or_too_long_are_refused() {
        let file = field("name=\"file\"", "12345");
        let long = "a".repeat(MAX_FORM_BYTES);
        let names = field("name=\"key\"", &FILE_NAME.repeat(1000));
        let named = field(&format!("name=\"file\"; filename=\"{}\"", &long[..1000]), "");
        let check = async |form: &str| read(form, 1000, (0, 99)).await.unwrap_err();
        assert!(matches!(check("").await, Fault::Incomplete));
        assert!(matches!(check(&file[..file.len() - 2]).await, Fault::Incomplete));
        assert!(matches!(check(&field("name=\"key\"", &long)).await, Fault::TooLarge(_)));
        assert!(matches!(check(&long).await, Fault::TooLarge(_)));
        assert!(matches!(check(&(file.clone() + "--xx--" + &long)).await, Fault::TooLarge(_)));
        assert!(matches!(check(&(names + &named)).await, Fault::TooLarge(_)));
        // Each of these fields is short enough, and together they once became megabytes.
        let many: String = (0..40).map(|number| field(&format!("name=a{number}"), FILE_NAME)).collect();
        assert!(matches!(check(&(many + &named)).await, Fault::TooLarge(_)));
        for bad in [
            field("name=\"key\"", "a") + "--xx--\r\n",
            field("name=\"key\"", "a") + &field("name=\"KEY\"", "b") + &file,
            field("title=\"key\"", "a") + &file,
        ] {
            assert!(matches!(check(&bad).await, Fault::Malformed(_)), "{bad}");
        }
    }

    #[test]
    fn a_form_says_what_stands_between_its_fields() {
        for (kind, want) in [
            ("multipart/form-data; boundary=----WebKitFormBoundaryABC", Some("----WebKitFormBoundaryABC")),
            ("Multipart/Form-Data; charset=utf-8; Boundary=\"a b\"", Some("a b")),
            ("multipart/form-data", None),
            ("multipart/form-data; boundary=", None),
            ("multipart/mixed; boundary=a", None),
        ] {
            assert_eq!(boundary(&headers(kind)).as_deref(), want, "{kind}");
        }
    }
}
