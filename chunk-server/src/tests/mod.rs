//! Nodes over real TLS on free ports of loopback, with a metadata service that only registers them. The
//! stores are in memory, because the tests of the store are about disks. Only the tests in `disk` run a node
//! with a store on disk.

mod cluster;
mod control;
mod describe;
mod directories;
mod disk;
mod get;
mod greedy;
mod local;
mod membership;
mod metadata;
mod prefetch;
mod probes;
mod put;
mod put_memory;
mod rebuild;
mod shards;
mod untaken;
mod workers;
