//! Advice to the kernel about the pages of a buffer. If it refuses, or is not Linux, the pages stay as they were.

use std::mem::MaybeUninit;

/// The size of a transparent huge page where pages have 4 KiB.
pub(crate) const HUGE_PAGE_BYTES: usize = 2 << 20;
/// A multiple of the page size on x86-64 and arm64.
const PAGE_BYTES: usize = 64 << 10;

enum Advice {
    HugePages,
    SmallPages,
    Discard,
}

/// Asks for huge pages, as far as whole ones fit. One fault then replaces 512.
pub(crate) fn use_huge_pages(memory: &mut [MaybeUninit<u8>]) {
    advise(aligned(memory, HUGE_PAGE_BYTES), Advice::HugePages);
}

/// Undoes [`use_huge_pages`], which would otherwise apply to all that the allocator later puts there.
pub(crate) fn use_small_pages(memory: &mut [MaybeUninit<u8>]) {
    advise(aligned(memory, PAGE_BYTES), Advice::SmallPages);
}

/// Gives the pages back to the system. The memory stays usable.
pub(crate) fn discard(memory: &mut [MaybeUninit<u8>]) {
    advise(aligned(memory, PAGE_BYTES), Advice::Discard);
}

/// The longest part that begins and ends at multiples of `unit`.
fn aligned(memory: &mut [MaybeUninit<u8>], unit: usize) -> &mut [MaybeUninit<u8>] {
    let start = (memory.as_ptr().addr().wrapping_neg() % unit).min(memory.len());
    let length = (memory.len() - start) / unit * unit;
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
            let pages = aligned(buffer, PAGE_BYTES);
            assert!(outer.start <= pages.as_ptr() && pages.as_ptr_range().end <= outer.end);
            assert!(pages.is_empty() || pages.as_ptr().addr().is_multiple_of(PAGE_BYTES));
            assert!(pages.len().is_multiple_of(PAGE_BYTES) && pages.len() + 2 * PAGE_BYTES > length);
        }
    }
}
