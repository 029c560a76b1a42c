//! A provider's refusal or failure (RFC 6749, section 5.2), and what it means for the next request.

use std::fmt;

use http::StatusCode;
use serde_json::Value;

use super::excerpt;

/// Both texts are the provider's. `Display` makes them fit for a message.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct OAuthError {
    /// Empty if the provider has refused without a code.
    pub code: String,
    pub description: String,
}

impl OAuthError {
    /// For a provider that cannot answer now.
    pub fn outage(description: String) -> Self {
        Self { code: "temporarily_unavailable".to_owned(), description }
    }

    /// None: the response is no error of OAuth, nor an outage.
    pub fn of_response(status: StatusCode, body: &Value) -> Option<Self> {
        let text = |name: &str| body[name].as_str();
        // Google's device endpoint says `error_code`.
        let code = text("error").or(text("error_code"));
        let description = text("error_description").unwrap_or_default();
        let with_status = || format!("status {status} {description}");
        match (status.as_u16(), code) {
            (408 | 500..=599, _) => Some(Self::outage(with_status())),
            (429, _) => Some(Self { code: "slow_down".to_owned(), description: with_status() }),
            (_, Some(code)) => Some(Self { code: code.to_owned(), description: description.to_owned() }),
            (400 | 401 | 403, None) => Some(Self { code: String::new(), description: with_status() }),
            (_, None) => None,
        }
    }

    pub fn is_outage(&self) -> bool {
        matches!(self.code.as_str(), "temporarily_unavailable" | "server_error")
    }

    /// The device flow goes on.
    pub fn is_pending(&self) -> bool {
        matches!(self.code.as_str(), "authorization_pending" | "slow_down")
    }

    /// Whether another method of client authentication may help. Okta says `invalid_request` to a method that it does not take.
    pub fn may_be_about_client(&self) -> bool {
        matches!(self.code.as_str(), "" | "invalid_client" | "unauthorized_client" | "invalid_request")
    }

    pub fn asks_for_pkce(&self) -> bool {
        self.description.contains("code_challenge")
    }
}

impl fmt::Display for OAuthError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (code, description) = (excerpt(&self.code), excerpt(&self.description));
        let separator = if code.is_empty() || description.is_empty() { "" } else { ": " };
        write!(formatter, "{code}{separator}{description}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(status: u16, body: &Value) -> Option<OAuthError> {
        OAuthError::of_response(StatusCode::from_u16(status).unwrap(), body)
    }

    #[test]
    fn a_description_is_shown_as_one_bounded_line() {
        let body = json!({ "error": "invalid_client", "error_description": "AADSTS1: f\u{fc}r\u{1b}\r\nTrace ID: 7" });
        assert_eq!(read(401, &body).unwrap().to_string(), "invalid_client: AADSTS1: f\u{fc}r Trace ID: 7");
        let long = json!({ "error": "a", "error_description": "b".repeat(9_000) });
        assert!(read(400, &long).unwrap().to_string().len() < 500);
    }

    #[test]
    fn the_status_tells_an_outage_from_a_refusal() {
        assert!(read(502, &Value::Null).unwrap().is_outage());
        assert!(read(500, &json!({ "error": "invalid_grant" })).unwrap().is_outage());
        assert!(read(429, &Value::Null).unwrap().is_pending());
        assert!(read(428, &json!({ "error": "authorization_pending" })).unwrap().is_pending());
        assert!(read(401, &Value::Null).unwrap().may_be_about_client());
        assert!(!read(400, &json!({ "error": "invalid_grant" })).unwrap().may_be_about_client());
        assert!(read(200, &json!({})).is_none() && read(307, &Value::Null).is_none());
    }
}
