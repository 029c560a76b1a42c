//! What each call shows: an API key, or the access token of a session, which is renewed before it ends.

use std::net::IpAddr;

use bytes::Bytes;
use dfs_proto::status::from_status;
use dfs_proto::{Question, v1};
use dfs_types::{DfsError, ErrorCode};
use futures::future::BoxFuture;
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};

use crate::awake::Deadline;
use crate::configured_key::ConfiguredKey;
use crate::dial::Dials;
use crate::outgoing::{AnyAnswer, Encoded, name_caller, new_call_id, outgoing};
use crate::retry::{Backoff, LATE, Verdict, attempt_time, found_no_member, judge, unserved};
use crate::servers::Servers;
use crate::session::SessionFile;
use crate::signed::Signed;
use crate::{Config, Result};

pub(crate) enum Credential {
    None,
    ApiKey(MetadataValue<Ascii>),
    Configured(ConfiguredKey),
    Session(SessionFile),
    Signed(Box<Signed>),
}

pub(crate) const BEARER: &str = "Bearer ";

/// The value of the header `authorization`.
pub(crate) fn header(token: &str) -> Result<MetadataValue<Ascii>> {
    let mut value = MetadataValue::try_from(Bytes::from([BEARER, token].concat())).map_err(|_| {
        DfsError::new(ErrorCode::InvalidArgument, "the API key has characters that cannot be in a key")
    })?;
    value.set_sensitive(true);
    Ok(value)
}

fn nobody() -> DfsError {
    DfsError::new(ErrorCode::Unauthenticated, "you are not logged in")
        .with_advice("log in with `dfsctl login`, or name an API key")
}

impl Credential {
    pub fn of(config: &Config) -> Result<Self> {
        Ok(match &config.session_file {
            Some(path) => Self::Session(SessionFile::new(path.clone(), config.cluster_id)),
            None if config.api_key.is_empty() => Self::None,
            None => Self::ApiKey(header(&config.api_key)?),
        })
    }

    /// One that somebody else has shown or got.
    pub fn token(token: &str) -> Result<Self> {
        Ok(Self::ApiKey(header(token)?))
    }

    /// For a server that answers for itself, also when no leader could renew a session.
    pub fn as_it_is(&self) -> Result<MetadataValue<Ascii>> {
        match self {
            Self::None => Err(nobody()),
            Self::ApiKey(value) => Ok(value.clone()),
            Self::Configured(key) => Ok(key.as_it_is()),
            Self::Session(file) => header(&file.as_it_is()?),
            Self::Signed(signed) => Ok(signed.present()),
        }
    }

    /// What somebody has signed, if that is the credential.
    pub fn signed(&self) -> Option<&Signed> {
        if let Self::Signed(signed) = self { Some(signed) } else { None }
    }

    /// A good one.
    pub async fn present(
        &self,
        dials: &Dials,
        servers: &Servers,
        deadline: &Deadline,
    ) -> Result<MetadataValue<Ascii>> {
        match self {
            Self::Session(file) => Self::renewed(file, None, dials, servers, deadline).await,
            Self::Configured(key) => Ok(key.present().await),
            _ => self.as_it_is(),
        }
    }

    /// Another one, after a server has refused this. `None` if there is no other.
    pub async fn instead_of(
        &self,
        refused: &MetadataValue<Ascii>,
        dials: &Dials,
        servers: &Servers,
        deadline: &Deadline,
    ) -> Result<Option<MetadataValue<Ascii>>> {
        let file = match self {
            Self::Session(file) => file,
            Self::Signed(signed) => return signed.instead_of(refused, dials, servers, deadline).await,
            Self::Configured(key) => return Ok(Some(key.read().await).filter(|key| key != refused)),
            Self::None | Self::ApiKey(_) => return Ok(None),
        };
        let refused = refused.to_str().unwrap_or_default().trim_start_matches(BEARER);
        Self::renewed(file, Some(refused), dials, servers, deadline).await.map(Some)
    }

    async fn renewed(
        file: &SessionFile,
        refused: Option<&str>,
        dials: &Dials,
        servers: &Servers,
        deadline: &Deadline,
    ) -> Result<MetadataValue<Ascii>> {
        let renew = |refresh_token| ask(dials, servers, deadline, v1::RefreshRequest { refresh_token });
        header(&file.access_token(refused, renew).await?)
    }
}

/// Makes a call for which nobody has to show a credential, at one server after the other. All calls of this kind may be
/// repeated.
pub(crate) async fn ask<Q: Question>(
    dials: &Dials,
    servers: &Servers,
    deadline: &Deadline,
    request: Q,
) -> Result<Q::Answer> {
    let (request, mut answer) = (Encoded::of(&request), Q::Answer::default());
    ask_encoded(dials, servers, deadline, None, &request, &mut answer).await?;
    Ok(answer)
}

/// Boxed, because the compiler would otherwise write all of it into every caller.
pub(crate) fn ask_encoded<'a>(
    dials: &'a Dials,
    servers: &'a Servers,
    deadline: &'a Deadline,
    caller: Option<IpAddr>,
    request: &'a Encoded,
    answer: &'a mut dyn AnyAnswer,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(try_servers(dials, servers, deadline, caller, request, answer))
}

async fn try_servers(
    dials: &Dials,
    servers: &Servers,
    deadline: &Deadline,
    caller: Option<IpAddr>,
    request: &Encoded,
    answer: &mut dyn AnyAnswer,
) -> Result<()> {
    let id = new_call_id();
    let mut backoff = Backoff::new();
    let mut attempts = 0usize;
    loop {
        let place = servers.next_place(&[]);
        let address = servers.address(place);
        let mut time = attempt_time(deadline.remaining());
        if servers.is_doubtful(&address) {
            // One server is asked after the other here, and those of the configuration may be back.
            time = time.min(LATE);
        }
        attempts += 1;
        let mut is_silent = true;
        let error = match dials.metadata(&address) {
            Err(error) => error,
            Ok(channel) => {
                let mut message = outgoing(request.message.clone(), &id);
                message.set_timeout(time);
                name_caller(&mut message, caller);
                let answered = timeout(time, request.send(channel, message)).await;
                match answered.map(|found| answer.set(found?.into_inner())) {
                    Ok(Ok(_)) => return Ok(()),
                    // Somebody who has to wait should know it now.
                    Ok(Err(status)) if from_status(&status).code == ErrorCode::Overloaded => {
                        return Err(from_status(&status));
                    }
                    Ok(Err(status)) => {
                        is_silent = found_no_member(&status);
                        match judge(&status) {
                            Verdict::Final(error) => return Err(error),
                            Verdict::NotRun(error) | Verdict::Ambiguous(error) => error,
                        }
                    }
                    Err(_) => {
                        dials.suspect_metadata(&address);
                        DfsError::new(ErrorCode::Timeout, "no metadata server answered in time")
                    }
                }
            }
        };
        servers.leave(place);
        if is_silent {
            servers.silence();
        }
        tracing::debug!(address, call = request.name(), code = %error.code, error = %error.message, "call failed");
        let pause = backoff.pause();
        if pause >= deadline.remaining() {
            return Err(unserved(error).context(format!("metadata server {address}")));
        }
        if attempts.is_multiple_of(servers.count()) {
            tokio::time::sleep(pause).await;
        }
    }
}
