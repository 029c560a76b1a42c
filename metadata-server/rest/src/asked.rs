//! What a handler takes from a request: the caller, the id in the path, the body. These are the types of its
//! parameters, and they are read and checked before the handler runs. So no handler can forget a check.

use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, Path, Request};
use chunk_format::link::LinkSecret;
use dfs_proto::v1;
use dfs_types::DfsError;
use http::request::Parts;
use metadata_core::rights;
use serde::de::DeserializeOwned;
use server_kit::Problem;

use super::Rest;
use super::input::{self, Query, invalid};
use metadata_server_service::pipeline::{Call, Operation, Operations, auth};

/// A request whose query string the handler reads.
pub struct Asked {
    operations: Operations,
    call: Arc<Call>,
    query: Option<String>,
}

impl Asked {
    /// Runs an operation for the caller, here or at the leader.
    pub async fn call<R: Operation>(&self, request: R) -> Result<R::Response, DfsError> {
        self.operations.call(&self.call, request).await
    }

    /// Refuses a caller who may not have what this server answers by itself.
    pub fn require_here(&self, operation: rights::Operation) -> Result<(), DfsError> {
        auth::require_here(&self.operations, &self.call, operation)
    }

    /// For a request that changes something.
    pub fn new_mutation(&self) -> Option<v1::Mutation> {
        Some(self.operations.new_mutation())
    }

    /// The same for one that can have the caller's consent to new readers.
    pub fn sharing_mutation(&self, allow_shared: bool) -> Option<v1::Mutation> {
        Some(v1::Mutation { allow_shared, ..self.operations.new_mutation() })
    }

    /// For a new share link. Clients of gRPC draw the secret themselves.
    pub fn draw_link(&self) -> LinkSecret {
        LinkSecret::draw(&*self.operations.parts.entropy)
    }

    /// The query string, in which only these names may stand.
    pub fn query(&self, allowed: &[&str]) -> Result<Query, Problem> {
        Query::read(self.query.as_deref(), allowed)
    }
}

impl FromRequestParts<Rest> for Asked {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let call = Call::of(&parts.extensions)?;
        let query = parts.uri.query().map(str::to_owned);
        Ok(Self { operations: rest.operations.clone(), call, query })
    }
}

/// A request without parameters. If it has any, it is refused.
pub struct Plain(pub Asked);

impl FromRequestParts<Rest> for Plain {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let asked = Asked::from_request_parts(parts, rest).await?;
        asked.query(&[])?;
        Ok(Self(asked))
    }
}

/// The id or name in the path.
pub struct InPath<T>(pub T);

impl<T: FromStr<Err = DfsError>> FromRequestParts<Rest> for InPath<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let path = Path::<String>::from_request_parts(parts, rest).await;
        let Path(text) = path.map_err(|_| invalid("the path is not valid UTF-8"))?;
        Ok(Self(text.parse()?))
    }
}

/// The body, JSON of this shape.
pub struct Body<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Rest> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &Rest) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        Ok(Self(input::json(&parts.headers, body).await?))
    }
}
