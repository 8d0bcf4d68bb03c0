//! The scheduler on a simulated server, whose response time rises with the slots in flight.

use core::time::Duration;

use crate::{MAX_SLOTS, MIN_SLOTS, SLOT_BYTES, Scheduler, Wait};

const MS: Duration = Duration::from_millis(1);
const REPAIR: u8 = 0;
const IMPORT: u8 = 1;

#[derive(Default)]
struct Server {
    scheduler: Scheduler<u8>,
    now: Duration,
}

impl Server {
    /// Runs one step after the other, of 10 ms each and as large as allowed. Beside each, a request
    /// takes `response_time(slots)`. Returns the fewest and the most slots of the second half.
    fn run(&mut self, seconds: u32, response_time: impl Fn(u32) -> Option<Duration>) -> (u32, u32) {
        let (mut fewest, mut most) = (u32::MAX, 0);
        for turn in 0..seconds * 100 {
            let slots = self.scheduler.room(self.now, IMPORT).expect("no step is in flight");
            let step = self.scheduler.start(self.now, IMPORT, slots);
            self.now += 10 * MS;
            if let Some(took) = response_time(slots) {
                self.scheduler.record_request(self.now, took);
            }
            self.scheduler.finish(self.now, step, 0);
            if turn >= seconds * 50 {
                (fewest, most) = (fewest.min(slots), most.max(slots));
            }
        }
        (fewest, most)
    }

    fn overload(&mut self) {
        for _ in 0..20 {
            self.now += 100 * MS;
            self.scheduler.record_overload(self.now);
        }
    }
}

#[test]
fn requests_that_are_not_delayed_cost_the_work_nothing() {
    let mut server = Server::default();
    assert_eq!(server.run(1, |_| None), (MAX_SLOTS, MAX_SLOTS));
    assert_eq!(server.run(10, |_| Some(2 * MS)), (MAX_SLOTS, MAX_SLOTS));
}

#[test]
fn the_delay_that_the_work_causes_never_becomes_usual() {
    // With 60 slots, requests take half as long again as with the fewest, plus the margin.
    let (_, most) = Server::default().run(600, |slots| Some(MS + MS * slots / 50));
    assert!((60..80).contains(&most), "{most} slots");
}

#[test]
fn the_usual_time_follows_the_load_up_and_down() {
    let mut server = Server::default();
    let under_load = |base: u32| move |slots| Some(base * MS + MS * slots / 50);
    server.run(10, under_load(1));
    let (fewest, _) = server.run(20, under_load(20));
    assert!(fewest > 200, "a load that is slow by itself leaves only {fewest} slots");
    let (_, most) = server.run(40, under_load(1));
    assert!(most < 80, "the time under the earlier load still allows {most} slots");
}

#[test]
fn new_work_beside_requests_begins_small_and_on_an_idle_server_large() {
    let Server { mut scheduler, mut now } = Server::default();
    for _ in 0..100 {
        now += 10 * MS;
        scheduler.record_request(now, MS);
    }
    assert_eq!(scheduler.room(now, IMPORT), Ok(MIN_SLOTS));
    assert_eq!(scheduler.room(now + 1200 * MS, IMPORT), Ok(MAX_SLOTS));
}

#[test]
fn under_overload_each_kind_keeps_its_own_minimum() {
    let mut server = Server::default();
    let stuck = server.scheduler.start(server.now, REPAIR, MAX_SLOTS);
    server.overload();
    let Server { mut scheduler, now } = server;
    assert!(scheduler.are_requests_late(now));
    assert_eq!(scheduler.room(now, REPAIR), Err(Wait::Full));
    assert_eq!(scheduler.room(now, IMPORT), Ok(MIN_SLOTS));
    scheduler.set_urgent(IMPORT, true);
    assert_eq!(scheduler.room(now, IMPORT), Ok(4 * MIN_SLOTS));
    scheduler.finish(now, stuck, 0);
    assert_eq!(scheduler.room(now, REPAIR), Ok(MIN_SLOTS));
}

#[test]
fn a_rate_is_reached_but_not_exceeded_by_a_caller_that_wakes_every_100_ms() {
    const RATE: u64 = 1 << 20;
    let mut scheduler = Scheduler::new();
    scheduler.set_rate(REPAIR, Some(RATE));
    let mut total = 0;
    for tick in 0..1000 {
        let now = tick * 100 * MS;
        while let Ok(slots) = scheduler.room(now, REPAIR) {
            let step = scheduler.start(now, REPAIR, slots.min(10));
            let bytes = u64::from(step.slots() * SLOT_BYTES);
            scheduler.finish(now, step, bytes);
            total += bytes;
        }
    }
    assert!((99 * RATE..=100 * RATE).contains(&total), "{total}");
}

#[test]
fn a_low_rate_allows_few_slots_and_a_new_one_applies_at_once() {
    let mut scheduler = Scheduler::new();
    let now = Duration::ZERO;
    scheduler.set_rate(REPAIR, Some(1000));
    assert_eq!(scheduler.room(now, REPAIR), Ok(1));
    scheduler.charge(now, REPAIR, 5000);
    scheduler.set_rate(REPAIR, Some(1000));
    assert_eq!(scheduler.room(now, REPAIR), Err(Wait::Until(5000 * MS)));
    assert_eq!(scheduler.room(now, IMPORT), Ok(MAX_SLOTS));
    scheduler.set_rate(REPAIR, None);
    assert_eq!(scheduler.room(now, REPAIR), Ok(MAX_SLOTS));
}

#[test]
fn steps_shrink_to_what_a_thin_link_carries_in_a_second() {
    const SLOTS_PER_SECOND: u32 = 30;
    let Server { mut scheduler, mut now } = Server::default();
    for turn in 0..100 {
        let slots = scheduler.room(now, REPAIR).expect("no step is in flight");
        let step = scheduler.start(now, REPAIR, slots);
        now += 1000 * MS * slots / SLOTS_PER_SECOND;
        scheduler.finish(now, step, 0);
        assert!(turn < 10 || (15..50).contains(&slots), "{slots} slots in turn {turn}");
        now += 5000 * MS; // As after a step that has timed out.
    }
}
