//! Strings as HyperLogLogs, which estimate how many distinct elements have been added.

mod sketch;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::strings::stored;
use crate::table::{Command, Keys};
use crate::{Error, Key, KeySet, Kind, Reply, Slot};
use sketch::{Encoded, Sketch};

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("pfadd", -2, pfadd, "Adds elements to a HyperLogLog.")
        .blind()
        .fast()
        .differs("Refuses a corrupt value even if the elements fall into its intact part."),
    Command::gathered_read("pfcount", -2, Keys::ALL, pfcount, "Estimates the size of a union.")
        .differs("Never writes: the estimate is not cached in the value."),
    Command::gathered_write("pfmerge", -2, Keys::ALL, pfmerge, "Merges HyperLogLogs into one."),
];

/// The cost of decoding, encoding or counting all registers.
const STEPS_PER_PASS: u64 = 1500;

fn pfadd(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let value = stored::whole(slot)?;
    let old = value.as_deref().map(Encoded::parse).transpose()?;
    // Once a value is dense, most elements leave it unchanged.
    if old.as_ref().is_some_and(|old| old.is_dense_and_covers(&args[2..])) {
        return Ok(Reply::Integer(0));
    }
    slot.budget().spend(STEPS_PER_PASS)?;
    let mut sketch = Sketch::new();
    if let Some(old) = &old {
        sketch.merge(old)?;
    }
    let mut is_changed = slot.entry().is_none();
    for element in &args[2..] {
        is_changed |= sketch.add(element);
    }
    if is_changed {
        store(slot, &sketch)?;
    }
    Ok(Reply::Integer(is_changed.into()))
}

fn pfcount(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if let [_, key] = args
        && let Some(value) = stored::whole(&mut slots.open(key))?
    {
        let encoded = Encoded::parse(&value)?;
        if let Some(count) = encoded.cached_count {
            return Ok(Reply::Integer(count));
        }
        slots.get(key).budget().spend(STEPS_PER_PASS)?;
        return encoded.count().map(Reply::Integer);
    }
    slots.get(&args[1]).budget().spend(STEPS_PER_PASS)?;
    Ok(Reply::Integer(union(slots, &args[1..])?.count()))
}

fn pfmerge(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let sketch = union(slots, &args[1..])?;
    store(slots.get(&args[1]), &sketch)?;
    Ok(Reply::OK)
}

fn union(slots: &mut KeySet<'_>, keys: &[Bytes]) -> Result<Sketch, Error> {
    let mut sketch = Sketch::new();
    for key in keys {
        if let Some(value) = stored::whole(&mut slots.open_source(key))? {
            // One slot pays for all, so that the work stops as soon as the sum is too large.
            slots.get(&keys[0]).budget().spend(STEPS_PER_PASS)?;
            sketch.merge(&Encoded::parse(&value)?)?;
        }
    }
    Ok(sketch)
}

fn store(slot: &mut Slot, sketch: &Sketch) -> Result<(), Error> {
    slot.budget().spend(STEPS_PER_PASS)?;
    slot.event = Some("pfadd");
    slot.update(Kind::String, sketch.encode().into())
}
