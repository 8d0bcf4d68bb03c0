//! The timing loops.

use std::hint::black_box;
use std::time::{Duration, Instant};

/// The number of operands prepared per batch: enough to amortise two clock reads to a fraction of a
/// nanosecond, and few enough to stay in the L1 cache.
const BATCH: u64 = 64;

/// Times an operation that does not modify its operand.
pub(crate) fn repeat<R>(times: u64, mut operation: impl FnMut() -> R) -> Duration {
    let begin = Instant::now();
    for _ in 0..times {
        black_box(operation());
    }
    begin.elapsed()
}

/// Times an operation that consumes or modifies its operand, using a fresh one each time. Creating
/// and dropping the operands and results is not timed.
pub(crate) fn repeat_on<T, R>(
    times: u64,
    mut prepare: impl FnMut() -> T,
    mut operation: impl FnMut(&mut T) -> R,
) -> Duration {
    let mut time = Duration::ZERO;
    let mut results = Vec::with_capacity(BATCH as usize);
    for begin in (0..times).step_by(BATCH as usize) {
        let mut operands: Vec<T> = (begin..times.min(begin + BATCH)).map(|_| prepare()).collect();
        let begin = Instant::now();
        for operand in &mut operands {
            results.push(operation(black_box(operand)));
        }
        time += begin.elapsed();
        black_box(&operands);
        results.clear();
    }
    time
}
