//! Single verdicts, and a client that follows the rule over three modelled nodes.

use std::collections::BTreeMap;
use std::vec::Vec;

use super::*;
use crate::Latency;

const MS: Duration = Duration::from_millis(1);
const PATIENCE: Duration = Duration::from_millis(5);

#[test]
fn a_silent_node_is_late_until_it_answers_or_is_due_for_another_try() {
    let mut node = Lateness::default();
    assert_eq!(node.late_for(Duration::ZERO), None);
    node.on_overdue(MS, 6 * MS, PATIENCE);
    assert_eq!(node.late_for(3006 * MS), Some(3000 * MS));
    assert!(!node.is_refusing(3006 * MS));
    assert!(!node.is_late(6 * MS + SILENCE_LASTS));
    node.on_answer(60_000 * MS);
    assert!(!node.is_late(60_000 * MS), "nothing shows that a request has waited since");
}

#[test]
fn a_refusal_lasts_for_a_second_and_until_an_answer() {
    let mut node = Lateness::default();
    node.on_refusal(MS);
    assert!(node.is_refusing(3000 * MS));
    node.on_answer(2 * MS);
    assert!(node.is_refusing(1000 * MS) && !node.is_late(1001 * MS));
    node.on_overdue(2000 * MS, 2005 * MS, PATIENCE);
    assert!(node.is_late(2005 * MS) && !node.is_refusing(2005 * MS));
}

#[test]
fn requests_that_wait_together_count_once() {
    let mut node = Lateness::default();
    for _ in 0..1000 {
        node.on_overdue(100 * MS, 105 * MS, PATIENCE);
    }
    node.on_answer(106 * MS);
    assert!(!node.is_late(106 * MS));
}

#[test]
fn each_relapse_doubles_the_hold_up_to_a_limit_and_a_recovery_resets_it() {
    let mut node = Lateness::default();
    let mut now = 100 * MS;
    let mut holds = Vec::new();
    for healthy_ms in [0, 0, 0, 0, 0, 9000] {
        now += healthy_ms * MS;
        node.on_overdue(now, now + PATIENCE, PATIENCE);
        now += 50 * MS;
        node.on_answer(now);
        holds.push((node.held_until - now).as_secs());
        now = node.held_until;
    }
    assert_eq!(holds, [1, 2, 4, 8, 8, 1]);
}

const REQUESTS: u32 = 200_000;

/// Sends 8,000 requests a second, round-robin. `takes` is a node's response time at a moment, for
/// a random number below 1,000. Returns the numbers of moved requests, and of those above 10 ms.
fn follow_the_rule(takes: impl Fn(usize, Duration, u64) -> Duration) -> (u32, u32) {
    enum Event {
        Overdue { sent: Duration, patience: Duration },
        Answer { took: Duration },
    }
    let mut nodes = [Lateness::default(); 3];
    let mut latency = Latency::default();
    let mut events = BTreeMap::<_, (usize, Event)>::new();
    let (mut moved, mut slow, mut random) = (0, 0, 1_u64);
    for number in 0..REQUESTS {
        let now = number * MS / 8;
        while let Some(entry) = events.first_entry().filter(|entry| *entry.key() <= (now, number)) {
            match entry.remove_entry() {
                ((at, _), (node, Event::Overdue { sent, patience })) => {
                    nodes[node].on_overdue(sent, at, patience);
                }
                ((at, _), (node, Event::Answer { took })) => {
                    nodes[node].on_answer(at);
                    latency.sample(took);
                }
            }
        }
        let usual = number as usize % 3;
        let mut in_turn = (usual..usual + 3).map(|node| node % 3);
        let node = in_turn.find(|node| !nodes[*node].is_late(now)).unwrap_or(usual);
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let took = takes(node, now, (random >> 33) % 1000);
        let patience = latency.patience(Duration::ZERO);
        if took > patience {
            events.insert((now + patience, number), (node, Event::Overdue { sent: now, patience }));
        }
        events.insert((now + took, number), (node, Event::Answer { took }));
        moved += u32::from(node != usual);
        slow += u32::from(took > 10 * MS);
    }
    (moved, slow)
}

#[test]
fn few_requests_wait_for_a_gray_node_or_a_slow_disk() {
    let gray = |node, now: Duration, _| {
        let phase_ms = now.as_millis() as u32 % 100;
        if node == 2 && phase_ms >= 50 { (100 - phase_ms) * MS } else { MS / 3 }
    };
    let slow_disk = |node, _, random| if node == 2 && random < 500 { 40 * MS } else { MS / 3 };
    for (_, slow) in [follow_the_rule(gray), follow_the_rule(slow_disk)] {
        assert!(slow < REQUESTS / 500, "{slow} slow requests");
    }
}

#[test]
fn equally_busy_nodes_keep_their_requests() {
    let busy = |_, now: Duration, random: u64| {
        let usual = if now.as_secs() % 4 < 2 { 2 * MS } else { 6 * MS };
        let tail = if random < 2 { 6 } else { 1 };
        tail * (usual / 2 + usual * random as u32 / 500)
    };
    let (moved, _) = follow_the_rule(busy);
    assert!(moved < REQUESTS / 100, "{moved} moved requests");
}
