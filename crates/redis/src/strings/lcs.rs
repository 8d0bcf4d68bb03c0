//! `LCS`: the longest common subsequence, by dynamic programming.

use bytes::Bytes;

use super::stored;
use crate::number::parse_integer;
use crate::{Error, KeySet, Reason, Reply};

/// The limit on the product of the lengths: some 50 ms, and a table of 2 MiB.
const MAX_CELLS: usize = 1 << 24;
const CELLS_PER_STEP: usize = 4;

/// Bytes that are consecutive in both strings, and where they start in each.
struct Run {
    starts: [usize; 2],
    length: usize,
}

pub(super) fn lcs(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut string = |key: &Bytes| match stored::whole(&mut slots.open_source(key)) {
        Err(error) if error == Error::WRONG_TYPE => {
            Err(Error::fixed("ERR The specified keys must contain string values"))
        }
        value => value.map(Option::unwrap_or_default),
    };
    // Redis looks up both keys before it checks their types.
    let first = string(&args[1]);
    let second = string(&args[2])?;
    let first = first?;
    let (mut wants_runs, mut wants_length, mut with_lengths, mut shortest) =
        (false, false, false, 0);
    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        match &option.to_ascii_lowercase()[..] {
            b"idx" => wants_runs = true,
            b"len" => wants_length = true,
            b"withmatchlen" => with_lengths = true,
            b"minmatchlen" => shortest = parse_integer(options.next().ok_or(Error::SYNTAX)?)?,
            _ => return Err(Error::SYNTAX),
        }
    }
    if wants_runs && wants_length {
        return Err(Error::fixed(
            "ERR If you want both the length and indexes, please just use IDX.",
        ));
    }
    let cells = first.len().saturating_mul(second.len());
    if cells > MAX_CELLS {
        return Err(Error::new(format!(
            "ERR the product of the strings' lengths is {cells}, but LCS allows at most \
             {MAX_CELLS}; compare them in the client"
        ))
        .with_reason(Reason::WorkLimit));
    }
    slots.get(&args[1]).budget().spend((cells / CELLS_PER_STEP) as u64)?;

    let runs = common_runs(&first, &second);
    let length = Reply::count(runs.iter().map(|run| run.length).sum());
    if wants_length {
        return Ok(length);
    }
    if !wants_runs {
        let parts = runs.iter().rev().map(|run| &first[run.starts[0]..][..run.length]);
        return Ok(Reply::bulk(parts.collect::<Vec<_>>().concat()));
    }
    let describe = |run: &Run| {
        let range = |start| Reply::Array([start, start + run.length - 1].map(Reply::count).into());
        let ranges = run.starts.map(range).into_iter();
        Reply::Array(ranges.chain(with_lengths.then(|| Reply::count(run.length))).collect())
    };
    let runs = runs.iter().filter(|run| run.length as i64 >= shortest).map(describe).collect();
    Ok(Reply::Map(vec![(Reply::bulk("matches"), Reply::Array(runs)), (Reply::bulk("len"), length)]))
}

/// The runs of a longest common subsequence, last first. Ties are broken as in Redis.
fn common_runs(first: &[u8], second: &[u8]) -> Vec<Run> {
    // One bit per pair of prefixes: whether dropping the first's last byte is the better choice.
    let mut drops_first = vec![0_u8; (first.len() * second.len()).div_ceil(8)];
    let mut lengths = vec![0_u32; second.len()];
    let mut cell = 0;
    for byte in first {
        let (mut diagonal, mut left) = (0, 0);
        for (other, length) in second.iter().zip(&mut lengths) {
            let above = *length;
            drops_first[cell / 8] |= u8::from(above > left) << (cell % 8);
            left = if byte == other { diagonal + 1 } else { above.max(left) };
            (*length, diagonal) = (left, above);
            cell += 1;
        }
    }
    let mut runs: Vec<Run> = Vec::new();
    let mut ends = [first.len(), second.len()];
    while let [Some(row), Some(column)] = ends.map(|end| end.checked_sub(1)) {
        let cell = row * second.len() + column;
        if first[row] == second[column] {
            let continued = runs.pop_if(|run| run.starts == ends).map_or(0, |run| run.length);
            ends = [row, column];
            runs.push(Run { starts: ends, length: continued + 1 });
        } else if drops_first[cell / 8] >> (cell % 8) & 1 == 1 {
            ends[0] = row;
        } else {
            ends[1] = column;
        }
    }
    runs
}
