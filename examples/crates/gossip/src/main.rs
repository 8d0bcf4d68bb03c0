//! Lists the version of every server during a rolling upgrade, in which one server is retired.

use kvorum_gossip::{Config, Effect, Gossip, Input, Setup};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (mut nodes, mut effects) = (Vec::new(), Vec::new());
    for id in 0..4_u16 {
        let setup = Setup { seeds: vec![0], random_seed: id.into(), ..Setup::new(id, id) };
        let mut node = Gossip::new(Config::default(), setup, Duration::ZERO)?;
        node.set("version", *b"1.0")?;
        nodes.push(node);
    }
    for tick in 0..60 {
        let now = Duration::from_millis(100 * tick);
        if tick == 30 {
            nodes[1].set("version", *b"1.1")?;
            nodes[3].handle(now, Input::Leave, &mut effects);
        }
        nodes.iter_mut().for_each(|node| node.handle_timeout(now, &mut effects));
        while let Some(effect) = effects.pop() {
            if let Effect::Send { to, message } = effect {
                nodes[usize::from(to)].handle(now, Input::Message(message), &mut effects);
            }
        }
    }
    for member in nodes[2].members() {
        let version = str::from_utf8(member.get("version").unwrap_or(b"unknown"))?;
        println!("server {}: {:?}, version {version}", member.id(), member.state());
    }
    Ok(())
}
