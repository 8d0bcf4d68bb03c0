//! Chooses three servers in different racks for each user, and sees what a new server takes over.

use kvorum_ring::{Error, Member, PartitionTable, Partitions, Token};

fn place(servers: &[(&'static str, &str)]) -> Result<PartitionTable<&'static str>, Error> {
    let members: Vec<_> = servers
        .iter()
        .map(|&(id, rack)| Member { id, weight: 1, dc: "dc1".into(), rack: rack.into() })
        .collect();
    PartitionTable::compute(Partitions::new(256)?, &"dc1=3".parse()?, &members)
}

fn main() -> Result<(), Error> {
    let servers = [("a", "r1"), ("b", "r2"), ("c", "r3"), ("d", "r1"), ("e", "r2")];
    let (before, after) = (place(&servers[..4])?, place(&servers)?);
    for user in ["ada", "grace", "edsger"] {
        let partition = before.partitions().of(Token::of(user.as_bytes()));
        println!("{user}: {:?}, then {:?}", before.replicas(partition), after.replicas(partition));
    }
    for (server, _) in servers {
        println!("{server}: {} partitions, then {}", before.share(&server), after.share(&server));
    }
    Ok(())
}
