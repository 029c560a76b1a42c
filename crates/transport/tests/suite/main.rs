//! Real connections between a listener and its clients. They are one program, which is linked once.

mod bench;
mod connection_age;
mod connection_sets;
mod handshake;
mod http1;
mod issuing;
mod multiplex;
mod serving;
