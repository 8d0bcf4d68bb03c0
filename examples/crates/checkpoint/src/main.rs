//! Purges tombstones only after a replica that was offline has received them.

use kvorum_checkpoint::{Effect, Marks, Replica, Round};
use std::collections::{BTreeSet, VecDeque};

fn main() {
    let mut replicas = [(); 3].map(|()| Replica::new(Marks::default()));
    // The times of each replica's tombstones. Replica 2 has missed both deletes.
    let mut tombstones = [BTreeSet::from([10, 90]), BTreeSet::from([10, 90]), BTreeSet::new()];
    let mut effects = Vec::new();
    replicas[0].start(Round::new(1, 50), [1, 2], 0, &mut effects);

    for (state, offline) in [("offline", Some(2)), ("back", None)] {
        replicas[0].resend(&mut effects);
        let mut todo: VecDeque<(usize, Effect<usize>)> =
            effects.drain(..).map(|it| (0, it)).collect();
        while let Some((mut at, effect)) = todo.pop_front() {
            match effect {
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
            todo.extend(effects.drain(..).map(|it| (at, it)));
        }
        for (replica, times) in replicas.iter().zip(&mut tombstones) {
            times.retain(|time| !replica.marks().is_settled(*time));
        }
        println!("replica 2 is {state}: {tombstones:?}");
    }
}
