//! Tests that call metadata servers from outside, over real TLS. They are one program, because each test program
//! compiles and links the whole server again.

mod access;
mod audit;
mod capacity;
mod certificates;
mod describe;
mod disks;
mod gateway;
mod heartbeats;
mod inconsistent;
mod links;
mod listed_copies;
mod login;
mod long_answers;
mod master_key;
mod matrix;
mod members;
mod multipart;
mod nodes;
mod operations;
mod program;
mod published;
mod quota;
mod recovery;
mod request_ids;
mod request_memory;
mod rest;
mod rest_calls;
mod rest_docs;
mod rest_wire;
mod restart;
mod room;
mod scrub;
mod support;
mod tags;
mod unreadable;
