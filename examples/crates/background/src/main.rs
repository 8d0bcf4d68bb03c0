//! Copies 3 MiB at no more than 1 MiB per second, in pages that the scheduler sizes.

use std::time::Duration;

use kvorum_background::{SLOT_BYTES, Scheduler, Wait};

fn main() {
    let mut scheduler = Scheduler::new();
    scheduler.set_rate("copy", Some(1 << 20));
    let mut now = Duration::ZERO;
    let mut left: u64 = 3 << 20;
    let mut pages = 0;
    while left > 0 {
        match scheduler.room(now, "copy") {
            Ok(slots) => {
                let step = scheduler.start(now, "copy", slots);
                let bytes = left.min(u64::from(slots * SLOT_BYTES));
                left -= bytes;
                pages += 1;
                scheduler.finish(now, step, bytes);
            }
            // A real program sleeps until then.
            Err(Wait::Until(time)) => now = time,
            Err(Wait::Full) => unreachable!("each step finishes at once"),
        }
    }
    println!("{pages} pages, the last after {now:?}");
}
