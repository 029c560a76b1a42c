//! Ends a server with a message on a processor that is too old for it, where it would otherwise die of SIGILL.
//!
//! Only RocksDB needs more than the architecture's baseline: `scripts/rocksdb.sh` compiles it for x86-64-v2. Every other library
//! asks the processor before it uses an extension, and so does RocksDB on arm64.

/// For the `main.rs` of a program that links RocksDB. The check runs before the static initializers of C++, which are compiled
/// for the same processor as the rest of the library, and run before `main`.
#[macro_export]
macro_rules! require_processor {
    () => {
        // SAFETY: the loader calls each function in this section once. The linker sorts those with a priority first, and C++
        // has the priorities above 100. The check needs nothing that an initializer sets up.
        #[allow(unsafe_code)]
        #[unsafe(link_section = ".init_array.00100")]
        #[used]
        static REQUIRE_PROCESSOR: extern "C" fn() = $crate::processor::require;
    };
}

/// Exits with 1 if the processor lacks an extension. Programs call it through [`require_processor!`].
pub extern "C" fn require() {
    let missing = missing_extensions();
    if !missing.is_empty() {
        eprintln!(
            "error: this server needs an x86-64-v2 processor, and this one lacks {}. In a virtual machine, set the CPU type to \
             `host`, or to `x86-64-v2` or newer. Otherwise use a newer machine",
            missing.join(", ")
        );
        std::process::exit(1);
    }
}

#[cfg(target_arch = "x86_64")]
fn missing_extensions() -> Vec<&'static str> {
    let extensions = [
        ("SSE3", is_x86_feature_detected!("sse3")),
        ("SSSE3", is_x86_feature_detected!("ssse3")),
        ("SSE4.1", is_x86_feature_detected!("sse4.1")),
        ("SSE4.2", is_x86_feature_detected!("sse4.2")),
        ("POPCNT", is_x86_feature_detected!("popcnt")),
        ("CMPXCHG16B", is_x86_feature_detected!("cmpxchg16b")),
    ];
    extensions.into_iter().filter_map(|(name, is_present)| (!is_present).then_some(name)).collect()
}

#[cfg(not(target_arch = "x86_64"))]
fn missing_extensions() -> Vec<&'static str> {
    Vec::new()
}
