//! How the process keeps freed memory. HTTP/2 takes a new buffer for each message of a put. glibc would give these back to the
//! system, and have new pages made and zeroed for the next ones.

/// Call this first in `main`, before there are other threads. With another C library it does nothing.
pub fn keep_freed_memory() {
    #[cfg(target_env = "gnu")]
    {
        /// What each arena keeps. Longer buffers go back to the system at once.
        const KEPT_BYTES: libc::c_int = 16 << 20;
        /// Without a bound, their number grows with that of the processors.
        const ARENAS: libc::c_int = 4;
        // SAFETY: mallopt takes two numbers and may be called at any time. If it refuses, allocation stays as it was.
        #[allow(unsafe_code)]
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, KEPT_BYTES);
            libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
            libc::mallopt(libc::M_ARENA_MAX, ARENAS);
        }
    }
}
