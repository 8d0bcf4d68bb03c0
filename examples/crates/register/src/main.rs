//! Fails over to a new leader, and checks that the old one, which was cut off, can no longer write.

use kvorum_register::{Acceptance, Effect, Group, Marks, Places, Replica};

fn elect(replicas: &mut [Replica], candidate: u8, cut_off: u8) {
    let mut effects = Vec::new();
    replicas[usize::from(candidate)].campaign(&mut effects);
    let mut todo: Vec<_> = effects.drain(..).map(|it| (candidate, it)).collect();
    while let Some((mut at, effect)) = todo.pop() {
        match effect {
            Effect::Send { to, message } if to != cut_off => {
                replicas[usize::from(to)].handle(at, message, 0, &mut effects);
                at = to;
            }
            Effect::Pull(pull) if pull.from != cut_off => {
                replicas[usize::from(at)].pulled(&pull, &mut effects);
            }
            _ => {}
        }
        todo.extend(effects.drain(..).map(|it| (at, it)));
    }
}

fn main() {
    let all: Places = (0..3).collect();
    let group = |me| Group::new(1, Some(me), all);
    let mut replicas = [0, 1, 2].map(|me| Replica::new(group(me), Marks::default()));
    elect(&mut replicas, 0, 1);
    elect(&mut replicas, 1, 0);

    for leader in [0, 1] {
        let ballot = replicas[leader].propose().expect("both believe that they lead");
        let accepted = replicas[2].accept(ballot, None, &mut Vec::new()) == Acceptance::Accepted;
        println!("replica 2 accepts a write from replica {leader}: {accepted}");
    }
}
