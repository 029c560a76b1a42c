//! Which kind of build a program is.

/// Whether this is a quick build, as `make run` and `make test` make it: little optimized, and with debug assertions.
/// The other kind is a release build.
pub const IS_QUICK: bool = cfg!(debug_assertions);

/// What `--version` prints after the program's name. Scripts read the first word.
pub const VERSION: &str = if IS_QUICK {
    concat!(env!("CARGO_PKG_VERSION"), " (quick build)")
} else {
    concat!(env!("CARGO_PKG_VERSION"), " (release build)")
};
