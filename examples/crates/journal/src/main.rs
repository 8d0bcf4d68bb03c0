//! Retries a transaction whose reply was lost, and checks that it runs only once.

use std::time::Duration;

use kvorum_journal::{Attempt, Conditions, Config, Effect, Found, Journal};
use kvorum_journal::{Miss, Reply, Request, Row, Transaction};

fn take_number(number: &mut u8, rows: &mut Transaction<'_>) -> Result<(), Miss> {
    *number = rows.get(b"last")?.map_or(0, |row| row.value[0]) + 1;
    rows.put("last", Row::new(vec![*number]));
    rows.set_output(vec![*number].into());
    Ok(())
}

fn main() -> Result<(), kvorum_journal::Corrupt> {
    let mut journal = Journal::new(Config::default());
    let mut effects = Vec::new();
    for (id, is_retry) in [(7, false), (7, true), (8, false)] {
        let mut request = Request::new(0);
        request.attempt.insert(Attempt::new(id, Some(0))).is_retry = is_retry;
        journal.submit(request);
        let number = loop {
            journal.advance(Conditions::new(Duration::ZERO, 0), take_number, &mut effects);
            match effects.remove(0) {
                // The registers start empty, and nothing is read back before a flush.
                Effect::Io(ticket, _) => journal.complete(ticket, Found::default())?,
                Effect::Reply(number, Reply::Done) => break number,
                Effect::Reply(_, Reply::Repeated { output, .. }) => break output[0],
                other => panic!("unexpected {other:?}"),
            }
        };
        println!("request {id} gets number {number}");
    }
    Ok(())
}
