//! A gateway in front of the fake cluster. They are one program, which is linked once.

mod bad_clients;
mod bench;
mod browsers;
mod console;
mod files;
mod ipfs;
mod links;
mod pins;
mod recipient;
mod s3;
mod upload_links;
