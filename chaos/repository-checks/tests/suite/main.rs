//! The checks that `src/lib.rs` lists. They are one program, which is linked once.

mod abuse;
mod advice;
mod authorization;
mod aws_commands;
mod build_jobs;
mod documents;
mod first_build;
mod image_context;
mod kubernetes;
mod layers;
mod limits;
mod linked;
mod pgo;
mod processor;
mod speed_chart;
