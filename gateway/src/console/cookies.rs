//! The only place where a browser has tokens. No script can read them, and with TLS no other host can set them.

use dfs_types::limits::SESSION_MS;
use http::header::{COOKIE, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};

use super::site::{self, ConsoleSite};

#[derive(Clone, Copy)]
pub enum Cookie {
    Access,
    Refresh,
    /// A login that has begun at a provider.
    PendingLogin,
}

impl Cookie {
    /// Cookies ignore ports, so the consoles of two clusters on one host need different names.
    fn name(self, site: &ConsoleSite, request: &Parts) -> String {
        let kind = match self {
            Self::Access => "access",
            Self::Refresh => "refresh",
            Self::PendingLogin => "login",
        };
        let (prefix, usual_port) = if site.is_insecure(request) { ("", 80) } else { ("__Host-", 443) };
        let port = site::host(&request.headers).and_then(|host| host.port_u16()).unwrap_or(usual_port);
        format!("{prefix}dfs-{kind}-{port}")
    }

    pub fn read(self, site: &ConsoleSite, request: &Parts) -> Option<String> {
        let start = self.name(site, request) + "=";
        // Cookies of other programs on this host need not be ASCII.
        let mut pairs = request
            .headers
            .get_all(COOKIE)
            .iter()
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let value = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(start.as_bytes()))?;
        String::from_utf8(value.to_vec()).ok()
    }

    /// An empty value deletes it. The cluster decides for how long a value is good.
    pub fn write(self, value: &str, site: &ConsoleSite, request: &Parts, response: &mut HeaderMap) {
        let seconds = if value.is_empty() { 0 } else { SESSION_MS / 1000 };
        let name = self.name(site, request);
        let secure = if site.is_insecure(request) { "" } else { " Secure;" };
        let line = format!("{name}={value}; Max-Age={seconds}; Path=/;{secure} HttpOnly; SameSite=Strict");
        if let Ok(mut line) = HeaderValue::try_from(line) {
            line.set_sensitive(true);
            response.append(SET_COOKIE, line);
        }
    }
}
