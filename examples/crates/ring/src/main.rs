//! Retires one of four cache servers, and checks which sessions have to be loaded again.

use kvorum_ring::{Ring, Token};

fn main() {
    let before = Ring::new(["a", "b", "c", "d"]);
    let mut after = before.clone();
    after.remove("c");

    let moves = before.moves_to(&after);
    println!("quarters of the keys that move: {:.0}", 4.0 * moves.share());
    let mut transfers = Vec::new();
    for (from, to, _share) in moves.transfers() {
        transfers.push(format!("{from} to {to}"));
    }
    transfers.sort();
    println!("transfers: {}", transfers.join(", "));

    // Clients that still have the old ring skip the retired server, and find the same new one.
    let sessions = (0..1000).map(|number| format!("session:{number}"));
    let agreed = sessions.filter(|key| {
        before.walk(Token::of_whole(key.as_bytes())).find(|node| **node != "c") == after.get(key)
    });
    println!("old and new clients agree on {} of 1000 sessions", agreed.count());
}
