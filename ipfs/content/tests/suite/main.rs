//! Published and pinned content on the fake cluster. They are one program, which is linked once.

mod content;
mod pins;
