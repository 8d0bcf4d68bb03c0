//! Purges tombstones only after a replica that was offline has received them. All replicas restart
//! from their disks before each round, and before they purge.

use kvorum_checkpoint::{Effect, Marks, Replica, Round};
use std::collections::{BTreeSet, VecDeque};

fn main() {
    let mut disks = [Marks::default().to_bytes(); 3];
    let restart = |disk: [u8; _]| Replica::new(Marks::from_bytes(&disk).expect("it is intact"));
    // The times of each replica's tombstones. Replica 2 has missed both deletes.
    let mut tombstones = [BTreeSet::from([10, 90]), BTreeSet::from([10, 90]), BTreeSet::new()];

    for (id, state, offline) in [(1, "offline", Some(2)), (2, "back", None)] {
        let mut replicas: [Replica<usize>; 3] = disks.map(restart);
        let mut effects = Vec::new();
        replicas[0].start(Round::new(id, 50), [1, 2], 0, &mut effects);
        let mut todo: VecDeque<_> = effects.drain(..).map(|effect| (0, effect)).collect();
        while let Some((mut at, effect)) = todo.pop_front() {
            match effect {
                Effect::Save(marks) => disks[at] = marks.to_bytes(),
                Effect::Send { to, message } if Some(to) != offline => {
                    replicas[to].handle(at, message, 0, &mut effects);
                    at = to;
                }
                Effect::Pull(pull) => {
                    tombstones[at] = &tombstones[at] | &tombstones[pull.from];
                    replicas[at].pulled(&pull, &mut effects);
                }
                _ => {}
            }
            todo.extend(effects.drain(..).map(|effect| (at, effect)));
        }
        for (replica, times) in disks.map(restart).iter().zip(&mut tombstones) {
            times.retain(|time| !replica.marks().is_settled(*time));
        }
        println!("replica 2 is {state}: {tombstones:?}");
    }
}
