//! The SDK against the fake cluster. They are one program, which is linked once.

mod compression;
mod cuts;
mod gateway;
mod hashed;
mod local;
mod members;
mod multipart;
mod prove;
mod rate_limit;
mod read_batch;
mod released_api;
mod spread;
mod transfer;
