//! Advice to the kernel about the pages of a buffer. If it refuses, or is not Linux, the pages stay as they were.

use std::mem::MaybeUninit;

/// A multiple of the page size on x86-64 and arm64.
const PAGE_BYTES: usize = 64 << 10;

enum Advice {
    HugePages,
    SmallPages,
    Discard,
}

/// Starts the thread that gives pages back. If that fails, a pool keeps its buffers, within its limit.
pub fn release_periodically(period: std::time::Duration, release: fn()) {
    let _ = std::thread::Builder::new().name("buffer-pool".into()).spawn(move || {
        loop {
            std::thread::sleep(period);
            release();
        }
    });
}

/// Asks for transparent huge pages. One fault then replaces 512.
pub fn use_huge_pages(memory: &mut [MaybeUninit<u8>]) {
    advise(aligned(memory), Advice::HugePages);
}

/// Undoes [`use_huge_pages`], which would otherwise apply to all that the allocator later puts there.
pub fn use_small_pages(memory: &mut [MaybeUninit<u8>]) {
    advise(aligned(memory), Advice::SmallPages);
}

/// Gives the pages back to the system. The memory stays usable.
pub fn discard(memory: &mut [MaybeUninit<u8>]) {
    advise(aligned(memory), Advice::Discard);
}

/// The whole pages within `memory`.
fn aligned(memory: &mut [MaybeUninit<u8>]) -> &mut [MaybeUninit<u8>] {
    let start = (memory.as_ptr().addr().wrapping_neg() % PAGE_BYTES).min(memory.len());
    let length = (memory.len() - start) / PAGE_BYTES * PAGE_BYTES;
    &mut memory[start..start + length]
}

#[cfg(target_os = "linux")]
fn advise(pages: &mut [MaybeUninit<u8>], advice: Advice) {
    let advice = match advice {
        Advice::HugePages => libc::MADV_HUGEPAGE,
        Advice::SmallPages => libc::MADV_NOHUGEPAGE,
        Advice::Discard => libc::MADV_DONTNEED,
    };
    if !pages.is_empty() {
        // SAFETY: these are whole pages that are borrowed exclusively and may have any content. At most they become zeros.
        #[allow(unsafe_code)]
        unsafe {
            libc::madvise(pages.as_mut_ptr().cast(), pages.len(), advice);
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn advise(_: &mut [MaybeUninit<u8>], _: Advice) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_reaches_no_byte_outside_of_the_buffer() {
        let mut memory = vec![MaybeUninit::new(7); 3 * PAGE_BYTES];
        for (start, length) in [(0, 0), (1, 5), (1, PAGE_BYTES), (9, 2 * PAGE_BYTES), (0, 3 * PAGE_BYTES)] {
            let buffer = &mut memory[start..start + length];
            let outer = buffer.as_ptr_range();
            let pages = aligned(buffer);
            assert!(outer.start <= pages.as_ptr() && pages.as_ptr_range().end <= outer.end);
            assert!(pages.is_empty() || pages.as_ptr().addr().is_multiple_of(PAGE_BYTES));
            assert!(pages.len().is_multiple_of(PAGE_BYTES) && pages.len() + 2 * PAGE_BYTES > length);
        }
    }
}
