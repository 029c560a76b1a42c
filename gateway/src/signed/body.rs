//! The body of a request, as the caller meant it: without the frames of aws-chunked, and checked against what was signed.

use aws_lc_rs::digest::{Context, SHA256};
use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use dfs_client::Client;
use dfs_client::v1::AdmitRefusal;
use dfs_types::ids::from_hex;
use futures::StreamExt as _;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, EXPECT};

use super::form::{self, File};
use super::frames::{Frame, Frames};
use super::pieces::Pieces;
use super::{BodySignature, Caller};
use crate::fault::Fault;

/// Behind signed pieces, the signature of the headers that stand there too.
const TRAILER_SIGNATURE: &str = "x-amz-trailer-signature";

/// Content that comes in. It is read to its end, or the connection ends with it.
pub struct Incoming {
    stream: BodyDataStream,
    length: Option<u64>,
    awaits_continue: bool,
    taken: u64,
    ended: bool,
    form: Form,
}

/// What stands around the content, and what was signed of it.
enum Form {
    Plain,
    /// The hash of all of it, and what it must be.
    Hashed(Context, [u8; 32]),
    Framed(Box<Framed>),
    /// The fields of a form. The file in it has so many bytes.
    Fields {
        file: File,
        least: u64,
        most: u64,
    },
}

struct Framed {
    /// Came in, and was not looked at yet.
    rest: Bytes,
    frames: Frames,
    /// If each piece is signed.
    signed: Option<Signed>,
    /// Headers stand behind the content.
    has_trailer: bool,
}

struct Signed {
    client: Client,
    pieces: Pieces,
}

impl Incoming {
    /// A body of which nothing was signed.
    ///
    /// # Errors
    /// [`Fault::Malformed`] for a length that is no number.
    pub fn plain(headers: &HeaderMap, body: Body) -> Result<Self, Fault> {
        let length = number(headers, CONTENT_LENGTH.as_str())?;
        let awaits_continue = headers.contains_key(EXPECT);
        Ok(Self {
            stream: body.into_data_stream(),
            length,
            awaits_continue,
            taken: 0,
            ended: false,
            form: Form::Plain,
        })
    }

    /// The body of a request that this caller has signed. It is checked against the signature while it comes in.
    ///
    /// # Errors
    /// As [`plain`](Self::plain). [`Fault::NoLength`] if nobody has said how long the content in its frames is.
    pub fn signed(caller: &Caller, headers: &HeaderMap, body: Body) -> Result<Self, Fault> {
        let signed = match &caller.body {
            BodySignature::Frames { signed: Some(chain), .. } => {
                Some(Signed { client: caller.client.clone(), pieces: Pieces::new(chain.clone()) })
            }
            _ => None,
        };
        Self::with(&caller.body, signed, headers, body)
    }

    fn with(
        signature: &BodySignature,
        signed: Option<Signed>,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Self, Fault> {
        let plain = Self::plain(headers, body)?;
        Ok(match signature {
            BodySignature::Nothing => plain,
            BodySignature::Hash(hash) => Self { form: Form::Hashed(Context::new(&SHA256), *hash), ..plain },
            BodySignature::Frames { trailer, .. } => {
                let length = number(headers, "x-amz-decoded-content-length")?.ok_or(Fault::NoLength)?;
                let (rest, frames) = (Bytes::new(), Frames::default());
                let framed = Framed { rest, frames, signed, has_trailer: *trailer };
                Self { length: Some(length), form: Form::Framed(Box::new(framed)), ..plain }
            }
        })
    }

    /// The file in a form, which must have this many bytes.
    pub fn of_form(form: form::Form, least: u64, most: u64) -> Self {
        let fields = Form::Fields { file: form.file, least, most };
        Self {
            stream: form.stream,
            length: None,
            awaits_continue: false,
            taken: 0,
            ended: false,
            form: fields,
        }
    }

    /// How many bytes of content will come, if the caller has said so.
    pub fn length(&self) -> Option<u64> {
        self.length
    }

    /// Whether the caller sends nothing until the body is read (`Expect: 100-continue`).
    pub fn awaits_continue(&self) -> bool {
        self.awaits_continue
    }

    /// The next bytes; none at the end. They were checked as far as that is possible before the end.
    ///
    /// # Errors
    /// [`Fault::Incomplete`] if the body has another length than announced. At the end [`Fault::WrongContent`] or
    /// [`Fault::Refused`] if it is not what was signed. [`Fault::TooLarge`] and [`Fault::TooSmall`] for the file in a form.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Fault> {
        if self.ended {
            return Ok(None);
        }
        let came = match &mut self.form {
            Form::Framed(framed) => framed.next(&mut self.stream).await?,
            Form::Fields { file, .. } => file.next(&mut self.stream).await?,
            Form::Plain | Form::Hashed(..) => more(&mut self.stream).await?,
        };
        let Some(bytes) = came else {
            if self.length.is_some_and(|length| length != self.taken) {
                return Err(Fault::Incomplete);
            }
            if let Form::Hashed(hash, signed) = &self.form
                && hash.clone().finish().as_ref() != signed.as_slice()
            {
                return Err(Fault::WrongContent("x-amz-content-sha256"));
            }
            if let Form::Fields { least, .. } = self.form
                && self.taken < least
            {
                return Err(Fault::TooSmall(least));
            }
            self.ended = true;
            return Ok(None);
        };
        self.taken += bytes.len() as u64;
        if self.length.is_some_and(|length| length < self.taken) {
            return Err(Fault::Incomplete);
        }
        match &mut self.form {
            Form::Hashed(hash, _) => hash.update(&bytes),
            Form::Fields { most, .. } if *most < self.taken => return Err(Fault::TooLarge(*most)),
            Form::Fields { .. } | Form::Framed(_) | Form::Plain => {}
        }
        Ok(Some(bytes))
    }

    /// A header that came behind the content, by its name in lower case. To be asked at the end.
    pub fn trailer(&self, name: &str) -> Option<&str> {
        match &self.form {
            Form::Framed(framed) => framed.trailer(name),
            Form::Plain | Form::Hashed(..) | Form::Fields { .. } => None,
        }
    }
}

/// A header with a length.
fn number(headers: &HeaderMap, name: &str) -> Result<Option<u64>, Fault> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let number = value.to_str().ok().and_then(|text| text.parse().ok());
    number.map(Some).ok_or_else(|| Fault::malformed(format!("{name} is not a number")))
}

/// What comes next of a body.
pub(super) async fn more(stream: &mut BodyDataStream) -> Result<Option<Bytes>, Fault> {
    stream.next().await.transpose().map_err(|_| Fault::Incomplete)
}

impl Framed {
    async fn next(&mut self, stream: &mut BodyDataStream) -> Result<Option<Bytes>, Fault> {
        loop {
            match self.frames.next(&mut self.rest)? {
                Some(Frame::Content(bytes)) => {
                    if let Some(signed) = &mut self.signed {
                        signed.pieces.update(&bytes);
                    }
                    return Ok(Some(bytes));
                }
                Some(Frame::End(signature)) => {
                    if let Some(signed) = &mut self.signed {
                        signed.pieces.end(signature.ok_or_else(not_signed)?, false);
                        if signed.pieces.are_many() {
                            signed.check().await?;
                        }
                    }
                }
                None => match more(stream).await? {
                    Some(bytes) => self.rest = bytes,
                    None => {
                        self.finish().await?;
                        return Ok(None);
                    }
                },
            }
        }
    }

    /// Nothing more comes. All that is signed is checked now.
    async fn finish(&mut self) -> Result<(), Fault> {
        self.frames.finish()?;
        if !self.has_trailer && !self.frames.trailers().is_empty() {
            return Err(Fault::malformed("there are headers behind the content, and none were announced"));
        }
        let signature = self.trailer(TRAILER_SIGNATURE).and_then(from_hex::<32>);
        let Some(signed) = &mut self.signed else { return Ok(()) };
        if self.has_trailer {
            for (name, value) in self.frames.trailers().iter().filter(|(name, _)| name != TRAILER_SIGNATURE) {
                signed.pieces.update(format!("{name}:{value}\n").as_bytes());
            }
            signed.pieces.end(signature.ok_or_else(not_signed)?, true);
        }
        signed.check().await
    }

    fn trailer(&self, name: &str) -> Option<&str> {
        self.frames.trailers().iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

impl Signed {
    async fn check(&mut self) -> Result<(), Fault> {
        match self.client.check_pieces(self.pieces.question()).await?.good {
            true => Ok(()),
            false => Err(not_signed()),
        }
    }
}

fn not_signed() -> Fault {
    Fault::Refused(AdmitRefusal::WrongSignature)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderName, HeaderValue};

    const FRAMED: BodySignature = BodySignature::Frames { signed: None, trailer: true };

    /// All content of a body of which this was signed.
    async fn read(
        signature: &BodySignature,
        length: Option<(&'static str, &'static str)>,
        body: &'static str,
    ) -> Result<(String, Incoming), Fault> {
        let header = |(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
        let headers = length.map(header).into_iter().collect();
        let mut incoming = Incoming::with(signature, None, &headers, Body::from(body))?;
        let mut content = Vec::new();
        while let Some(bytes) = incoming.next().await? {
            content.extend_from_slice(&bytes);
        }
        assert_eq!(incoming.next().await.unwrap(), None, "the end stays the end");
        Ok((String::from_utf8(content).unwrap(), incoming))
    }

    #[tokio::test]
    async fn a_body_has_the_length_that_was_announced() {
        let plain = async |length: &'static str| {
            read(&BodySignature::Nothing, Some(("content-length", length)), "hello").await.map(|read| read.0)
        };
        assert_eq!(plain("5").await.unwrap(), "hello");
        assert!(matches!(plain("6").await, Err(Fault::Incomplete)));
        assert!(matches!(plain("4").await, Err(Fault::Incomplete)));
        assert!(matches!(plain("-1").await, Err(Fault::Malformed(_))));

        let framed = async |length: Option<&'static str>| {
            let length = length.map(|length| ("x-amz-decoded-content-length", length));
            read(&FRAMED, length, "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n").await
        };
        let (content, incoming) = framed(Some("5")).await.unwrap();
        assert_eq!((content.as_str(), incoming.length()), ("hello", Some(5)));
        assert_eq!(incoming.trailer("x-amz-checksum-crc32"), Some("NhCmhg=="));
        assert_eq!(incoming.trailer("x-amz-checksum-sha1"), None);
        for wrong in ["4", "6"] {
            assert!(matches!(framed(Some(wrong)).await, Err(Fault::Incomplete)), "{wrong}");
        }
        assert!(matches!(framed(None).await, Err(Fault::NoLength)));
    }

    #[tokio::test]
    async fn a_body_is_what_was_signed() {
        let hash = |text: &str| {
            let hash = aws_lc_rs::digest::digest(&SHA256, text.as_bytes());
            BodySignature::Hash(hash.as_ref().try_into().unwrap())
        };
        assert_eq!(read(&hash("hello"), None, "hello").await.unwrap().0, "hello");
        assert_eq!(read(&hash(""), None, "").await.unwrap().0, "");
        assert!(matches!(read(&hash("hello"), None, "hallo").await, Err(Fault::WrongContent(_))));
    }

    #[tokio::test]
    async fn headers_behind_the_content_must_be_announced() {
        let signature = BodySignature::Frames { signed: None, trailer: false };
        let length = Some(("x-amz-decoded-content-length", "0"));
        assert!(read(&signature, length, "0\r\n\r\n").await.is_ok());
        assert!(matches!(read(&signature, length, "0\r\na:b\r\n\r\n").await, Err(Fault::Malformed(_))));
        assert!(matches!(read(&signature, length, "").await, Err(Fault::Incomplete)));
    }
}
