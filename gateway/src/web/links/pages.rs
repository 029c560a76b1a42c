//! The pages of a link without scripts, for curl, wget and text browsers, and the errors that all visitors read.

use axum::Json;
use axum::response::{IntoResponse, Response};
use dfs_client::DfsError;
use dfs_client::v1::{UploadAllowance, UploadReaders};
use http::header::{CACHE_CONTROL, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use quick_xml::escape::escape;
use serde_json::{Value, json};
use server_kit::Problem;

use crate::fault::Fault;
use crate::web::html::{Line, list, page, size_of};

/// The page about one file.
pub fn file(name: &str, size: u64, href: &str) -> Response {
    let button = format!("<a class=\"button\" href=\"{}\" download>Download</a>", escape(href));
    page(name, &format!("<p>{}</p>\n<p>{button}</p>", size_of(size)))
}

/// A page of a folder. `more`: where the next one is.
pub fn folder(name: &str, zip: &str, lines: &[Line], more: Option<&str>) -> Response {
    if lines.is_empty() && more.is_none() {
        return page(name, "<p>There are no files here.</p>");
    }
    let zip = format!("<p><a class=\"button\" href=\"{}\">Download all as a zip</a></p>\n", escape(zip));
    let mut body = zip + &list(lines);
    if let Some(more) = more {
        body += &format!("\n<p><a href=\"{}\">More</a></p>", escape(more));
    }
    page(name, &body)
}

/// The page of an upload link.
pub fn upload(title: &str, allowance: &UploadAllowance) -> Response {
    let (files, size) = (allowance.files_left, size_of(allowance.bytes_left));
    let readers = match allowance.readers() {
        UploadReaders::Anyone => "Anyone, without logging in,",
        UploadReaders::AllUsers => "Every user of this server",
        UploadReaders::LinkHolders => "Anyone who has a share link to the folder",
        UploadReaders::ChosenUsers | UploadReaders::Unspecified => "Whoever has access to the folder",
    };
    let body = format!(
        "<p>Files left: {files}. Space left: {size}.</p>\n\
         <p>{readers} will be able to read what you send.</p>\n\
         <p>Open this link in a browser with JavaScript, or run <code>curl -T FILE LINK/</code></p>"
    );
    page(if title.is_empty() { "Send files" } else { title }, &body)
}

/// Why somebody gets nothing. Its texts are fixed, so they tell strangers nothing about the cluster.
#[derive(Debug)]
pub struct ErrorPage {
    status: StatusCode,
    /// For the recipient's page.
    code: &'static str,
    title: &'static str,
    text: &'static str,
}

impl ErrorPage {
    fn new(status: StatusCode, code: &'static str, title: &'static str, text: &'static str) -> Self {
        Self { status, code, title, text }
    }

    /// The same page if a link never existed, has ended, or gives something else. Strangers should not learn which.
    pub fn nothing() -> Self {
        let text =
            "The link may have expired, or somebody has removed it. Ask the person who gave it to you.";
        Self::new(StatusCode::NOT_FOUND, "not_found", "There is nothing here", text)
    }

    /// `again`: a password was given, and it is wrong.
    pub fn password(again: bool) -> Self {
        let (code, title) = match again {
            true => ("wrong_password", "This password is wrong"),
            false => ("needs_password", "This link needs a password"),
        };
        Self::new(StatusCode::UNAUTHORIZED, code, title, "The person who gave you the link knows it.")
    }

    pub fn used_up() -> Self {
        let text =
            "It could be used a certain number of times. Ask the person who gave it to you for another one.";
        Self::new(StatusCode::GONE, "used_up", "This link was used up", text)
    }

    pub fn too_many_files() -> Self {
        let text = "Open one of its folders and download that, or download single files.";
        Self::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_many_files",
            "This folder has too many files for one zip",
            text,
        )
    }

    fn busy() -> Self {
        let text = "Others are using their links now, or somebody has tried wrong passwords. Load the page again in a moment.";
        Self::new(StatusCode::TOO_MANY_REQUESTS, "busy", "Please wait a moment", text)
    }

    pub fn no_previews() -> Self {
        let text = "It allows a limited number of downloads. Download the file to open it.";
        Self::new(StatusCode::FORBIDDEN, "no_previews", "This link has no previews", text)
    }

    pub fn document(&self) -> Value {
        json!({ "code": self.code, "title": self.title, "detail": self.text })
    }

    pub fn as_json(&self) -> Response {
        self.with_status(Json(self.document()).into_response())
    }

    pub fn as_text(&self) -> Response {
        self.with_status(format!("{}. {}\n", self.title, self.text).into_response())
    }

    /// Gives a response the status and the headers of this error.
    pub fn with_status(&self, mut response: Response) -> Response {
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if matches!(self.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<Fault> for ErrorPage {
    fn from(fault: Fault) -> Self {
        match Problem::from(fault).status() {
            // The link has ended since it was opened, or the file is gone.
            StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Self::nothing(),
            StatusCode::TOO_MANY_REQUESTS => Self::busy(),
            status if status.is_client_error() => Self::new(
                status,
                "invalid_request",
                "This request cannot be answered",
                "Open the link again as you have got it.",
            ),
            status => {
                Self::new(status, "unavailable", "This does not work now", "Load the page again in a moment.")
            }
        }
    }
}

impl From<DfsError> for ErrorPage {
    fn from(error: DfsError) -> Self {
        Fault::from(error).into()
    }
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        let hint = match self.status {
            StatusCode::UNAUTHORIZED => " Load the page again to type it. A user name is not needed.",
            _ => "",
        };
        with_challenge(self.with_status(page(self.title, &format!("<p>{}{hint}</p>", self.text))))
    }
}

/// Makes a 401 ask for HTTP Basic, at which a browser opens its own prompt.
pub fn with_challenge(mut response: Response) -> Response {
    if response.status() == StatusCode::UNAUTHORIZED {
        let ask = HeaderValue::from_static("Basic realm=\"share link\", charset=\"UTF-8\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, ask);
    }
    response
}

#[cfg(test)]
mod tests {
    use http::header::CONTENT_SECURITY_POLICY;

    use super::*;
    use crate::web::html::POLICY;

    async fn text(response: Response) -> String {
        let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn names_are_text_and_nothing_else() {
        let name = "<script>alert('1')</script>\"\u{202e}gpj.exe";
        let line = Line { name: name.into(), href: "/s/0/\"><b>".into(), size: Some(1) };
        for page in [file(name, 1, "/s/0/a"), folder(name, "?zip", &[line], Some("?page=\"><b>"))] {
            assert_eq!(page.headers()[CONTENT_SECURITY_POLICY], POLICY);
            let page = text(page).await;
            for bad in ["<script", "<b>", "'1'", "\u{202e}"] {
                assert!(!page.contains(bad), "{bad:?} in {page}");
            }
            assert!(page.contains("&lt;script&gt;"), "{page}");
        }
    }
}
