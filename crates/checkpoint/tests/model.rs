//! Explores every order of events for three replicas and one version, which may be written to any
//! replica at any time. Messages stay in the network, so they arrive late, twice or never.

use std::collections::BTreeSet;

use kvorum_checkpoint::{Effect, Marks, Message, Pull, Replica, Round};

const TIME: u64 = 1;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    WritesIgnoreClosed,
    PullsCopyNothingFrom(usize),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    replicas: [Replica<usize>; 3],
    has_version: [bool; 3],
    network: BTreeSet<(usize, usize, Message)>,
    pulls: BTreeSet<(usize, Pull<usize>)>,
    restarts_left: u8,
}

impl World {
    fn after(&self, at: usize, step: impl FnOnce(&mut Self, &mut Vec<Effect<usize>>)) -> Self {
        let mut next = self.clone();
        let mut effects = Vec::new();
        step(&mut next, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => drop(next.network.insert((at, to, message))),
                Effect::Pull(pull) => drop(next.pulls.insert((at, pull))),
                _ => {}
            }
        }
        next
    }

    fn successors(&self, fault: Fault) -> Vec<Self> {
        let mut all = Vec::new();
        for at in 0..3 {
            let marks = self.replicas[at].marks();
            if marks.closed < TIME || fault == Fault::WritesIgnoreClosed && marks.floor < TIME {
                all.push(self.after(at, |world, _| world.has_version[at] = true));
            }
            if self.restarts_left > 0 {
                all.push(self.after(at, |world, _| {
                    world.replicas[at] = Replica::new(marks);
                    world.restarts_left -= 1;
                }));
            }
        }
        for &(from, to, message) in &self.network {
            all.push(self.after(to, |world, out| world.replicas[to].handle(from, message, 0, out)));
        }
        for (at, pull) in &self.pulls {
            all.push(self.after(*at, |world, out| {
                let copies = fault != Fault::PullsCopyNothingFrom(pull.from);
                world.has_version[*at] |= copies && world.has_version[pull.from];
                world.pulls.remove(&(*at, pull.clone()));
                world.replicas[*at].pulled(pull, out);
            }));
        }
        all
    }
}

/// Whether all replicas agree in every state in which one of them has a floor.
fn is_safe(fault: Fault) -> bool {
    let empty = World {
        replicas: std::array::from_fn(|_| Replica::new(Marks::default())),
        has_version: [false; 3],
        network: BTreeSet::new(),
        pulls: BTreeSet::new(),
        restarts_left: 1,
    };
    let round = Round::new(7, TIME);
    let first = empty.after(0, |world, out| world.replicas[0].start(round, [1, 2], 0, out));
    let mut seen = BTreeSet::from([first.clone()]);
    let mut todo = vec![first];
    let mut has_finished = false;
    while let Some(world) = todo.pop() {
        let floors = world.replicas.iter().filter(|it| it.marks().is_settled(TIME)).count();
        if floors > 0 && world.has_version != [world.has_version[0]; 3] {
            return false;
        }
        has_finished |= floors == 3;
        todo.extend(world.successors(fault).into_iter().filter(|next| seen.insert(next.clone())));
    }
    assert!(has_finished, "some order of events must complete the checkpoint");
    true
}

#[test]
fn replicas_agree_below_the_floor() {
    assert!(is_safe(Fault::None));
}

#[test]
fn a_caller_that_breaks_a_rule_is_detected() {
    assert!(!is_safe(Fault::WritesIgnoreClosed));
    assert!(!is_safe(Fault::PullsCopyNothingFrom(0)));
    assert!(!is_safe(Fault::PullsCopyNothingFrom(2)));
}

#[test]
fn versions_of_a_lost_replica_are_not_settled_while_it_may_return() {
    let mut replica = Replica::<usize>::new(Marks::default());
    let out = &mut Vec::new();
    replica.resync(None, 10, out);
    let mut round = Round::new(1, 20);
    round.awaits_lost_replica = true;
    replica.start(round, [], 0, out);
    assert_eq!(
        [10, 11, 20, 21].map(|it| replica.marks().is_settled(it)),
        [false, true, true, false]
    );
    replica.start(Round::new(2, 30), [], 0, out);
    assert!(replica.marks().is_settled(10));
}

/// This is why a new replica must hear from all complete ones, and not just from a majority.
#[test]
fn a_majority_may_not_know_the_floor_that_settles_a_leftover() {
    const LEFTOVER_AT: u64 = 4_000;
    let mut replicas = [(); 3].map(|()| Replica::<usize>::new(Marks::default()));
    let mut effects = Vec::new();
    replicas[0].start(Round::new(1, 5_000), [1, 2], 0, &mut effects);
    let mut todo: Vec<_> = effects.drain(..).map(|effect| (0, effect)).collect();
    // The coordinator goes down as soon as it has stored the floor.
    while replicas[0].marks().floor == 0 {
        let (mut at, effect) = todo.pop().expect("the checkpoint goes on");
        if let Effect::Send { to, message } = effect {
            replicas[to].handle(at, message, 0, &mut effects);
            at = to;
        } else if let Effect::Pull(pull) = effect {
            replicas[at].pulled(&pull, &mut effects);
        }
        todo.extend(effects.drain(..).map(|effect| (at, effect)));
    }

    let mut new = Replica::<usize>::new(Marks::default());
    new.resync(Some(replicas[1].marks().merge(replicas[2].marks())), 6_000, &mut effects);
    // The new replica would keep a version that no other has, and that the first never accepts.
    assert!(!new.marks().is_settled(LEFTOVER_AT));
    assert!(replicas[0].marks().is_settled(LEFTOVER_AT));
}
