//! Issues invoice numbers from three voters that keep their state as JSON, while one is down.

use kvorum_paxos::{Acceptor, Ballot, Proposer, Step, majority};

type Voter = Acceptor<Ballot<u8>, u64>;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut disks = vec![serde_json::to_string(&Voter::default())?; 3];
    for (round, down) in [(1, 0), (2, 1), (3, 2)] {
        let mut proposer = Proposer::try_new(0..3, majority(3), Ballot { round, by: 1 })?;
        while let Some(request) = proposer.request() {
            for id in (0..3).filter(|id| *id != down) {
                let mut voter: Voter = serde_json::from_str(&disks[id])?;
                let answer = voter.hear(&request);
                disks[id] = serde_json::to_string(&voter)?;
                match proposer.answered(&id, answer) {
                    Step::Propose(last) => proposer.try_propose(last.unwrap_or(1000) + 1)?,
                    Step::Chosen(number) => println!("invoice {number}, without voter {down}"),
                    Step::Outbid(_) => return Err("another proposer is active".into()),
                    Step::Wait => {}
                }
            }
        }
    }
    Ok(())
}
