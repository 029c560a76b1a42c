//! How this process keeps freed memory. That concerns the whole process, so only its own program can decide it.

/// Keeps freed memory for the next chunk, instead of giving it back to the system.
///
/// A transfer allocates and frees megabytes again and again. glibc would give each chunk's memory back, and then have new
/// pages made and zeroed for the next one, which is a tenth of what a get costs.
///
/// glibc has several pools, and more of them the more threads there are. Each keeps up to `mib` MiB. A server that runs for
/// months gives `most_pools`, because otherwise their number grows with that of the processors. How much a transfer may hold
/// is bounded elsewhere.
///
/// Call this first in `main`, before there are other threads. With another C library it does nothing.
pub fn keep_freed_memory(mib: u8, most_pools: Option<u8>) {
    #[cfg(target_env = "gnu")]
    {
        /// Longer buffers go back to the system at once.
        const MAPPED_FROM: libc::c_int = 16 << 20;
        // SAFETY: mallopt takes two numbers and may be called at any time. If it refuses, allocation stays as it was.
        #[allow(unsafe_code)]
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_FROM);
            libc::mallopt(libc::M_TRIM_THRESHOLD, libc::c_int::from(mib) << 20);
            if let Some(most_pools) = most_pools {
                libc::mallopt(libc::M_ARENA_MAX, libc::c_int::from(most_pools));
            }
        }
    }
    #[cfg(not(target_env = "gnu"))]
    let _ = (mib, most_pools);
}
