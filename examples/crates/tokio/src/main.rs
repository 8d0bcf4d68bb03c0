//! Finds two workers by gossip, and asks them until one has answered.

use kvorum_quorum::Quorums;
use kvorum_tokio::{Coordinator, Membership};

async fn ask(worker: String) -> Result<String, &'static str> {
    if worker == "a" { Err("it is busy") } else { Ok(format!("{worker} takes the job")) }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let any_port = "127.0.0.1:0".parse()?;
    let mut a = Membership::join("a", any_port, &[], [7; 32]).await?;
    let _b = Membership::join("b", any_port, &[a.address()], [7; 32]).await?;
    while a.members().len() < 2 {
        a.next_event().await?;
    }

    let workers = a.members();
    let coordinator = Coordinator::new(Quorums::new(2, 1, 2)?);
    println!("{:?}", coordinator.read(|replica| ask(workers[replica].name.clone())).await?);
    Ok(())
}
