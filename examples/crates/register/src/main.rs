//! Fails over to a new leader. A replica that restarts from its disk still refuses the old one.

use kvorum_register::{Acceptance, Effect, Group, Marks, Replica};

fn elect(replicas: &mut [Replica], disks: &mut [Vec<u8>], candidate: u8, cut_off: u8) {
    let mut effects = Vec::new();
    replicas[usize::from(candidate)].campaign(&mut effects);
    let mut todo: Vec<_> = effects.drain(..).rev().map(|effect| (candidate, effect)).collect();
    while let Some((mut at, effect)) = todo.pop() {
        match effect {
            Effect::Save(marks) => {
                disks[usize::from(at)].clear();
                marks.encode(&mut disks[usize::from(at)]);
            }
            Effect::Send { to, message } if to != cut_off => {
                replicas[usize::from(to)].handle(at, message, 0, &mut effects);
                at = to;
            }
            Effect::Pull(pull) => replicas[usize::from(at)].pulled(&pull, &mut effects),
            _ => {}
        }
        todo.extend(effects.drain(..).rev().map(|effect| (at, effect)));
    }
}

fn main() {
    let group = |me| Group::new(1, Some(me), (0..3).collect());
    let mut replicas = [0, 1, 2].map(|me| Replica::new(group(me), Marks::default()));
    let mut disks = vec![Vec::new(); 3];
    elect(&mut replicas, &mut disks, 0, 1);
    elect(&mut replicas, &mut disks, 1, 0);

    replicas[2] = Replica::new(group(2), Marks::decode(&mut &disks[2][..]).expect("it is intact"));
    for leader in [0, 1] {
        let ballot = replicas[leader].propose().expect("both believe that they lead");
        let accepted = replicas[2].accept(ballot, None, &mut Vec::new()) == Acceptance::Accepted;
        println!("replica 2 accepts a write from replica {leader}: {accepted}");
    }
}
