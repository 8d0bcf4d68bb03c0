//! Finds the median of many race times, and the place of one runner.

use kvorum_btree::{Error, Memory, Tree};

fn main() -> Result<(), Error> {
    let mut pages = Memory::default();
    let mut times = Tree::default();
    let results = (0..10_000_u32).map(|runner| {
        let seconds = 8000 + runner * 7 % 10_000;
        (seconds.to_be_bytes().to_vec(), Some(format!("runner {runner}").into_bytes()))
    });
    times.update(&mut pages, &results.collect())?;

    let middle = times.len() / 2;
    times.scan(&mut pages, middle..middle + 1, |_, name| {
        println!("median: {}", name.escape_ascii());
        true
    })?;
    let faster = times.search(&mut pages, &10_800_u32.to_be_bytes())?.rank;
    println!("three hours: place {}", faster + 1);
    Ok(())
}
