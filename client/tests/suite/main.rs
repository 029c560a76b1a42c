//! The SDK against the fake cluster. They are one program, which is linked once.

mod gateway;
mod transfer;
