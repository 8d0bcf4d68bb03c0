//! Asks the processor to bring memory near while other things are still to be done.

/// Bytes of a cache line.
const LINE: usize = 64;

/// Has the line of an address fetched.
#[inline]
pub(super) fn prefetch(address: usize) {
    prefetch_before(address + LINE, 1);
}

/// Has a list fetched, unless it is longer than a processor can fetch at once.
#[inline]
pub(super) fn prefetch_all<T>(list: &[T]) {
    const MOST_LINES: usize = 24;
    let lines = size_of_val(list).div_ceil(LINE) + 1;
    if lines <= MOST_LINES {
        prefetch_before(list.as_ptr_range().end.addr() + LINE, lines);
    }
}

/// Has some lines fetched that end at an address. What is there does not matter, nor whether
/// anything is.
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
        // SAFETY: a prefetch is a hint. It reads nothing that the program sees, and is ignored for
        // addresses that are not mapped.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(pointer) };
    }
}

/// There is no stable way to ask for it.
#[inline]
#[cfg(not(target_arch = "x86_64"))]
pub(super) fn prefetch_before(_address: usize, _lines: usize) {}
