//! The header `Expect` on HTTP/1: a final response follows a `100 Continue`, or it closes the connection.
//!
//! botocore keeps a final status that came in place of the 100 until the connection closes, and reports it for the next
//! request with `Expect` too. A refused PUT then looks stored.
//!
//! hyper offers no way to send a 100. It sends one when a handler first waits for the body, and never for an empty body, for
//! HTTP/1.0, or if the last `Expect` has another value.

use http::header::EXPECT;
use http::{Request, Version};
use hyper::body::Body;

/// What a request's `Expect` means for its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expectation {
    None,
    /// The client waits for a 100, which hyper sends before it yields anything of the body.
    Continue,
    /// hyper will send no 100, so the response must close the connection.
    Unmet,
}

impl Expectation {
    pub fn of(request: &Request<impl Body>) -> Self {
        let Some(value) = request.headers().get_all(EXPECT).iter().next_back() else { return Self::None };
        let is_met = value.as_bytes().eq_ignore_ascii_case(b"100-continue")
            && request.version() == Version::HTTP_11
            && !request.body().is_end_stream();
        if is_met { Self::Continue } else { Self::Unmet }
    }
}
