//! `SET`, its older forms, and `GETEX`, which shares its options.

use bytes::Bytes;

use super::stored;
use crate::generic::expiry::{TimeForm, change_expiry, invalid_time};
use crate::number::parse_integer;
use crate::{Entry, Error, Key, KeySet, Kind, Reply, Slot};

/// What a command does to the expiry.
#[derive(Clone, Copy)]
enum Expiry<'a> {
    /// `KEEPTTL` for `SET`, and `PERSIST` for `GETEX`.
    Keyword,
    At(TimeForm, &'a [u8]),
}

#[derive(Default)]
struct Options<'a> {
    /// Whether the key must exist, or must not.
    must_exist: Option<bool>,
    returns_old: bool,
    expiry: Option<Expiry<'a>>,
}

impl<'a> Options<'a> {
    /// An option may be repeated, but not contradicted.
    fn parse(args: &'a [Bytes], expiry_keyword: &[u8]) -> Result<Self, Error> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let is = |word: &[u8]| arg.eq_ignore_ascii_case(word);
            let is_consistent = if is(b"nx") || is(b"xx") {
                options.must_exist.replace(is(b"xx")) != Some(is(b"nx"))
            } else if is(b"get") {
                options.returns_old = true;
                true
            } else if is(expiry_keyword) {
                !matches!(options.expiry.replace(Expiry::Keyword), Some(Expiry::At(..)))
            } else {
                let (form, time) =
                    TimeForm::of_option(arg).zip(args.next()).ok_or(Error::SYNTAX)?;
                let earlier = options.expiry.replace(Expiry::At(form, time));
                earlier.is_none_or(|it| matches!(it, Expiry::At(other, _) if other == form))
            };
            if !is_consistent {
                return Err(Error::SYNTAX);
            }
        }
        Ok(options)
    }

    fn is_blind(&self) -> bool {
        self.must_exist.is_none() && !self.returns_old
    }
}

/// Whether a `SET` neither depends on the old value nor returns it.
pub(super) fn is_blind(args: &[Bytes]) -> bool {
    Options::parse(args.get(3..).unwrap_or_default(), b"keepttl").is_ok_and(|it| it.is_blind())
}

pub(super) fn set(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let options = Options::parse(&args[3..], b"keepttl")?;
    let expires_at_ms = match (options.expiry, slot.entry()) {
        (Some(Expiry::At(form, time)), _) => Some(deadline(slot, form, time, "set")?),
        (Some(Expiry::Keyword), Some(entry)) => entry.expires_at_ms,
        _ => slot.default_expiry(),
    };
    let old = if options.returns_old { Some(stored::whole(slot)?) } else { None };
    if options.must_exist.is_some_and(|must_exist| must_exist != slot.entry().is_some()) {
        return Ok(old.flatten().into());
    }
    slot.set(Entry::new(Kind::String, args[2].clone(), expires_at_ms))?;
    Ok(old.map_or(Reply::OK, Reply::from))
}

pub(super) fn setex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let at_ms = deadline(slot, TimeForm::SECONDS, &args[2], "setex")?;
    slot.set(Entry::new(Kind::String, args[3].clone(), Some(at_ms))).map(|()| Reply::OK)
}

pub(super) fn psetex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let at_ms = deadline(slot, TimeForm::MILLISECONDS, &args[2], "psetex")?;
    slot.set(Entry::new(Kind::String, args[3].clone(), Some(at_ms))).map(|()| Reply::OK)
}

pub(super) fn setnx(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if slot.entry().is_some() {
        return Ok(Reply::Integer(0));
    }
    mset(slot, args).map(|_| Reply::Integer(1))
}

pub(super) fn getset(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let old = stored::whole(slot)?;
    mset(slot, args).map(|_| old.into())
}

/// All keys are the same, so the last value wins.
pub(super) fn mset(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let value = args[args.len() - 1].clone();
    let expiry = slot.default_expiry();
    slot.set(Entry::new(Kind::String, value, expiry)).map(|()| Reply::OK)
}

pub(super) fn msetnx(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    if args.len().is_multiple_of(2) {
        return Err(Error::arity("msetnx"));
    }
    if args[1..].iter().step_by(2).any(|key| slots.get(key).entry().is_some()) {
        return Ok(Reply::Integer(0));
    }
    // Backwards, because the last value of a key wins.
    for pair in args[1..].rchunks(2) {
        setnx(&mut slots.open(&pair[0]), pair)?;
    }
    Ok(Reply::Integer(1))
}

pub(super) fn getex(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let options = Options::parse(&args[2..], b"persist")?;
    if !options.is_blind() {
        return Err(Error::SYNTAX);
    }
    let Some(value) = stored::whole(slot)? else { return Ok(Reply::Null) };
    match options.expiry {
        Some(Expiry::At(form, time)) => {
            let at_ms = deadline(slot, form, time, "getex")?;
            change_expiry(slot, Some(at_ms))?;
        }
        Some(Expiry::Keyword) => change_expiry(slot, None)?,
        None => {}
    }
    Ok(Reply::Bulk(value))
}

/// Unlike `EXPIRE`, these commands take only positive times.
fn deadline(slot: &Slot, form: TimeForm, time: &[u8], command: &str) -> Result<u64, Error> {
    let time = Some(parse_integer(time)?).filter(|&time| time > 0);
    let at_ms = time.and_then(|time| form.to_unix_ms(time, slot.context().now_ms));
    at_ms.ok_or_else(|| invalid_time(command))
}
