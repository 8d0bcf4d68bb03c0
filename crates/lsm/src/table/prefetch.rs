//! CPU cache prefetch hints, to overlap memory latency with other work.

/// Size of a cache line in bytes.
const LINE: usize = 64;

/// Prefetches the `lines` cache lines that start at an address.
#[inline]
pub(crate) fn prefetch(address: usize, lines: usize) {
    prefetch_before(address + lines * LINE, lines);
}

/// Prefetches a slice, unless it has more lines than a CPU can fetch concurrently.
#[inline]
pub(super) fn prefetch_all<T>(list: &[T]) {
    const MAX_LINES: usize = 24;
    let lines = size_of_val(list).div_ceil(LINE) + 1;
    if lines <= MAX_LINES {
        prefetch_before(list.as_ptr_range().end.addr() + LINE, lines);
    }
}

/// Prefetches the `lines` cache lines that end at `address`. The memory does not have to be valid.
#[inline]
#[cfg(target_arch = "x86_64")]
#[expect(
    unsafe_code,
    reason = "there is no safe prefetch; without it point reads from memory were measured to take \
              1.3 times as long"
)]
pub(super) fn prefetch_before(address: usize, lines: usize) {
    use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    for line in 1..=lines {
        let pointer = core::ptr::without_provenance::<i8>(address.wrapping_sub(line * LINE));
        // SAFETY: a prefetch is only a hint. It has no effect that the program can observe, and is
        // ignored for unmapped addresses.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(pointer) };
    }
}

/// Stable Rust has no prefetch intrinsic for other architectures.
#[inline]
#[cfg(not(target_arch = "x86_64"))]
pub(super) fn prefetch_before(_address: usize, _lines: usize) {}
