//! Builds a payload for `RESTORE`, and finds the best score in it.

use std::ops::ControlFlow;

use kvorum_rdb::{Element, Encoder, Error, Kind, Payload, Writer};

fn main() -> Result<(), Error> {
    let mut body = Vec::new();
    let mut board = Encoder::new(Kind::SortedSet);
    for (player, score) in [("ada", 12.5), ("bob", 31.0), ("eve", 7.0)] {
        board.push(Element::Scored { member: player.into(), score }, &mut body);
    }
    let mut writer = Writer::payload(board.finish(&mut body));
    writer.body(&body);
    let mut bytes = writer.finish();

    let mut best = f64::NEG_INFINITY;
    Payload::parse(&bytes)?.read(1024, |element| {
        if let Element::Scored { score, .. } = element {
            best = best.max(score);
        }
        ControlFlow::Continue(())
    })?;
    println!("{} bytes, best score {best}", bytes.len());

    bytes[5] ^= 1;
    if let Err(error) = Payload::parse(&bytes) {
        println!("after a flipped bit: {error}");
    }
    Ok(())
}
