//! An import on a simulated server. Users arrive after two seconds, and leave after eight.

use std::time::Duration;

use kvorum_background::Scheduler;

/// Returns the rows that were imported in each second.
fn simulate() -> Vec<u32> {
    const TICK: Duration = Duration::from_millis(10);
    let mut scheduler = Scheduler::new();
    let mut rows = vec![0; 12];
    for tick in 0..1200 {
        let now = tick * TICK;
        // The import has 256 rows ready at a time, and each takes one slot.
        let slots = scheduler.room(now, "import").expect("the last step has finished").min(256);
        let step = scheduler.start(now, "import", slots);
        if (2..8).contains(&now.as_secs()) {
            // A request takes 1 ms, and waits 50 µs for each row in flight.
            let took = Duration::from_micros(1000 + 50 * u64::from(slots));
            scheduler.record_request(now, took);
        }
        scheduler.finish(now + TICK, step, 0);
        rows[(tick / 100) as usize] += slots;
    }
    rows
}

fn main() {
    for (second, rows) in simulate().into_iter().enumerate() {
        println!("second {second:2}: {rows:5} rows");
    }
}

#[test]
fn the_import_slows_down_only_while_there_are_users() {
    let rows = simulate();
    assert_eq!((rows[1], rows[11]), (25_600, 25_600));
    assert!((1500..4000).contains(&rows[6]), "{rows:?}");
}
