//! Finds out what a write to five replicas does as more and more of them stop responding.

use kvorum_quorum::{Effect, Input, Quorums, Write};
use std::time::Duration;

fn main() -> Result<(), kvorum_quorum::Error> {
    let quorums = Quorums::new(5, 3, 3)?.with_timeout(Duration::from_millis(200));
    for silent in 0..=3 {
        let (mut now, mut effects) = (Duration::ZERO, Vec::new());
        let mut write = Write::start(now, quorums.write_config(now), &mut effects);
        for effect in std::mem::take(&mut effects) {
            if let Effect::Send { replica } = effect
                && replica >= silent
            {
                write.handle(now, Input::Answer { replica }, &mut effects);
            }
        }
        while !write.is_settled() {
            now = write.next_timeout().expect("an unsettled write has a deadline");
            write.handle_timeout(now, &mut effects);
        }
        let hints = effects.iter().filter(|effect| matches!(effect, Effect::Hint { .. })).count();
        let outcome = write.outcome().expect("a settled write has an outcome");
        println!("{silent} silent: {outcome:?}, hints: {hints}, settled after {now:?}");
    }
    Ok(())
}
