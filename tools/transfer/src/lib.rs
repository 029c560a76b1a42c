//! Copies data between a cluster and other stores: the engines of `dfsctl import`, `dfsctl mirror` and the backup of content.
//! They report progress and results as values. Flags and printing are dfsctl's.
pub mod backup;
pub mod import;
pub mod mirror;
pub mod s3_remote;
