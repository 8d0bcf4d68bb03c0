//! Replays a log of commands on one leaderboard, and shows the replies as a client receives them.

use bytes::Bytes;
use kvorum_redis::resp::{self, Protocol};
use kvorum_redis::{Budget, Command, Context, Outcome, Program, Slot, Step};

const LOG: &str = "ZADD board 10 ada 25 grace
ZINCRBY board 20 ada
GET board
ZRANGE board 0 0 REV WITHSCORES
EXPIRE board 60
TTL board";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut board = None;
    for (second, line) in (1_700_000_000..).zip(LOG.lines()) {
        let args: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
        let program = Program::new(vec![Step::Command(Command::resolve(&args)?, args)]);
        let (mut slot, mut budget) =
            (Slot::new(board, Context::new(second * 1000, 1)), Budget::FULL);
        let outcome =
            program.evaluate(&mut slot, 0, &mut budget, |_, _, _| unreachable!("no script"));
        board = slot.into_entry();

        let Outcome::Replies(replies) = outcome else { return Err("over budget".into()) };
        let mut wire = Vec::new();
        resp::encode(&replies[0], Protocol::Resp2, &mut wire);
        println!("{line}\n  {}", wire.escape_ascii());
    }
    Ok(())
}
