//! The formats against vectors and foreign DAGs. They are one program, which is linked once.

mod reading;
mod vectors;
