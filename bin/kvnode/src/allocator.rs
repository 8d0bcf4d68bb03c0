//! The memory allocator, and its settings for a node's memory budget.

use mimalloc::{MiMalloc, sys};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Huge pages, and a delay before free memory is returned, make a node faster and cost some tens of
/// megabytes, or hundreds during a Redis command on a million keys. The reserve in a smaller budget
/// does not cover that.
const MIN_GENEROUS_BUDGET: u64 = 1536 << 20;
/// From this budget on, freed memory is kept for a moment. Otherwise each large message and each
/// write to the log faults its pages in again, which takes a third of the time of a put of 9 kB.
const MIN_REUSING_BUDGET: u64 = 1 << 30;
const REUSE_MS: std::ffi::c_long = 10;

pub(crate) fn fit_into(budget: u64) {
    if budget < MIN_GENEROUS_BUDGET {
        let delay_ms = if budget < MIN_REUSING_BUDGET { 0 } else { REUSE_MS };
        mimalloc::option_set(sys::mi_option_purge_delay, delay_ms);
        // In KiB. The default is a whole huge page.
        mimalloc::option_set(sys::mi_option_arena_purge_min_size, 64);
        // A thread would keep its full pages, so that no other could reuse what is freed in them.
        // Disk threads allocate the cached blocks, and the shards free those.
        mimalloc::option_set(sys::mi_option_page_full_retain, 0);
        // A thread that allocates few, large buffers would rarely release its emptied pages.
        mimalloc::option_set(sys::mi_option_generic_collect, 200);
        // Only a kernel without huge pages rejects this.
        #[cfg(target_os = "linux")]
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}
