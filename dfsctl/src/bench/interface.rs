//! How the requests of `dfsctl bench s3` reach a server: over S3, or with the SDK, to show what a gateway adds.

use std::sync::Arc;

use dfs_client::{Client, PutOptions, ReadRange, Source};
use futures::TryStreamExt as _;

use super::pattern::Pattern;
use super::s3_client::{Connection, Sink};
use super::s3_server::Server;
use super::transfers::{ensure_bucket, share};
use crate::CliError;

#[derive(Clone)]
pub(super) enum Interface {
    S3(Arc<Server>),
    Sdk(Client),
}

/// Sends one request after the other.
pub(super) enum Stream {
    S3(Connection),
    Sdk(Client),
}

impl Interface {
    pub async fn make_bucket(&self, name: &str) -> Result<(), CliError> {
        match self {
            Self::S3(server) => server.connect().await?.make_bucket(name).await,
            Self::Sdk(client) => ensure_bucket(client, name).await,
        }
    }

    /// One of so many streams.
    pub async fn connect(&self, streams: usize) -> Result<Stream, CliError> {
        match self {
            Self::S3(server) => server.connect().await.map(Stream::S3),
            Self::Sdk(client) => Ok(Stream::Sdk(share(client, streams))),
        }
    }
}

impl Stream {
    pub async fn put(
        &mut self,
        path: &str,
        pattern: &Pattern,
        stamp: u64,
        size: u64,
    ) -> Result<(), CliError> {
        match self {
            Self::S3(connection) => connection.put(path, size, pattern.pieces_of(stamp, size)).await,
            Self::Sdk(client) => {
                client
                    .put(path, Source::reader(pattern.reader_of(stamp, size)), PutOptions::default())
                    .await?;
                Ok(())
            }
        }
    }

    /// Reads an object to its end, shows each piece to `sink`, and returns its length.
    pub async fn get_into(&mut self, path: &str, sink: Sink<'_>) -> Result<u64, CliError> {
        match self {
            Self::S3(connection) => connection.get_into(path, sink).await,
            Self::Sdk(client) => {
                let (mut pieces, mut length) = (client.open_read(path, ReadRange::default()).await?, 0);
                while let Some(piece) = pieces.try_next().await? {
                    length += piece.len() as u64;
                    sink(&piece);
                }
                Ok(length)
            }
        }
    }

    /// For heads and listings.
    pub fn s3(&mut self) -> Result<&mut Connection, CliError> {
        match self {
            Self::S3(connection) => Ok(connection),
            Self::Sdk(_) => Err(CliError::usage("only puts and gets are measured with the SDK")),
        }
    }
}
