//! Setting and reading the expiry of a key.

use bytes::Bytes;

use crate::number::parse_integer;
use crate::strings::stored;
use crate::table::{Command, quoted};
use crate::{Entry, Error, Key, Reply, Slot};

pub(crate) const COMMANDS: &[Command] = &[
    Command::write(
        "expire",
        -3,
        |slot, args| expire(slot, args, TimeForm::SECONDS),
        "Sets a key's TTL in seconds.",
    )
    .fast(),
    Command::write(
        "pexpire",
        -3,
        |slot, args| expire(slot, args, TimeForm::MILLISECONDS),
        "Sets a key's TTL in milliseconds.",
    )
    .fast(),
    Command::write(
        "expireat",
        -3,
        |slot, args| expire(slot, args, TimeForm::UNIX_SECONDS),
        "Sets a key's expiry as a Unix time in seconds.",
    )
    .fast(),
    Command::write(
        "pexpireat",
        -3,
        |slot, args| expire(slot, args, TimeForm::UNIX_MILLISECONDS),
        "Sets a key's expiry as a Unix time in milliseconds.",
    )
    .fast(),
    Command::write("persist", 2, persist, "Removes a key's expiry.").fast(),
    Command::read(
        "ttl",
        2,
        |slot, _| Ok(time_of(slot, TimeForm::SECONDS)),
        "Returns a key's TTL in seconds.",
    )
    .fast(),
    Command::read(
        "pttl",
        2,
        |slot, _| Ok(time_of(slot, TimeForm::MILLISECONDS)),
        "Returns a key's TTL in milliseconds.",
    )
    .fast(),
    Command::read(
        "expiretime",
        2,
        |slot, _| Ok(time_of(slot, TimeForm::UNIX_SECONDS)),
        "Returns a key's expiry as a Unix time in seconds.",
    )
    .fast(),
    Command::read(
        "pexpiretime",
        2,
        |slot, _| Ok(time_of(slot, TimeForm::UNIX_MILLISECONDS)),
        "Returns a key's expiry as a Unix time in milliseconds.",
    )
    .fast(),
];

/// The unit and origin of a time in a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeForm {
    unit_ms: u16,
    is_relative: bool,
}

impl TimeForm {
    pub(crate) const SECONDS: Self = Self { unit_ms: 1000, is_relative: true };
    pub(crate) const MILLISECONDS: Self = Self { unit_ms: 1, is_relative: true };
    const UNIX_SECONDS: Self = Self { unit_ms: 1000, is_relative: false };
    const UNIX_MILLISECONDS: Self = Self { unit_ms: 1, is_relative: false };

    /// The form that an option of `SET` stands for.
    pub(crate) fn of_option(option: &[u8]) -> Option<Self> {
        let forms = [
            ("ex", Self::SECONDS),
            ("px", Self::MILLISECONDS),
            ("exat", Self::UNIX_SECONDS),
            ("pxat", Self::UNIX_MILLISECONDS),
        ];
        let found = forms.iter().find(|(name, _)| option.eq_ignore_ascii_case(name.as_bytes()));
        found.map(|&(_, form)| form)
    }

    /// The Unix time, unless it overflows. Times before 1970 become 0.
    pub(crate) fn to_unix_ms(self, time: i64, now_ms: u64) -> Option<u64> {
        let since_origin = time.checked_mul(self.unit_ms.into())?;
        let at_ms = since_origin.checked_add_unsigned(self.origin_ms(now_ms))?;
        Some(at_ms.max(0).unsigned_abs())
    }

    fn origin_ms(self, now_ms: u64) -> u64 {
        if self.is_relative { now_ms } else { 0 }
    }
}

pub(crate) fn invalid_time(command: &str) -> Error {
    Error::new(format!("ERR invalid expire time in '{command}' command"))
}

/// Changes the expiry of the key, if it exists. A time that has passed deletes it.
pub(crate) fn set_expiry(slot: &mut Slot, expires_at_ms: Option<u64>) -> Result<(), Error> {
    slot.event = Some(if expires_at_ms.is_some() { "expire" } else { "persist" });
    match slot.entry().filter(|entry| expires_at_ms.or(entry.expires_at_ms).is_some()) {
        Some(entry) => slot.set(Entry { expires_at_ms, ..entry.clone() }),
        None => Ok(()),
    }
}

/// Like [`set_expiry`], for a command that leaves the value as it is.
pub(crate) fn change_expiry(slot: &mut Key<'_>, expires_at_ms: Option<u64>) -> Result<(), Error> {
    set_expiry(slot, expires_at_ms)?;
    stored::detach_value(slot)
}

fn expire(slot: &mut Key<'_>, args: &[Bytes], form: TimeForm) -> Result<Reply, Error> {
    let (mut if_none, mut if_any, mut if_later, mut if_earlier) = (false, false, false, false);
    for option in &args[3..] {
        match &option.to_ascii_lowercase()[..] {
            b"nx" => if_none = true,
            b"xx" => if_any = true,
            b"gt" => if_later = true,
            b"lt" => if_earlier = true,
            _ => return Err(Error::new(format!("ERR Unsupported option {}", quoted(option, 128)))),
        }
    }
    if if_none && (if_any || if_later || if_earlier) {
        return Err(Error::fixed(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if if_later && if_earlier {
        return Err(Error::fixed("ERR GT and LT options at the same time are not compatible"));
    }
    let at_ms = form.to_unix_ms(parse_integer(&args[2])?, slot.context().now_ms);
    let at_ms = at_ms.ok_or_else(|| invalid_time(&quoted(&args[0], 16).to_lowercase()))?;
    let is_refused = slot.entry().is_none_or(|entry| match entry.expires_at_ms {
        Some(old) => if_none || (if_later && at_ms <= old) || (if_earlier && at_ms >= old),
        None => if_any || if_later,
    });
    if !is_refused {
        change_expiry(slot, Some(at_ms))?;
    }
    Ok(Reply::Integer((!is_refused).into()))
}

fn persist(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let had_expiry = slot.entry().is_some_and(|entry| entry.expires_at_ms.is_some());
    change_expiry(slot, None).map(|()| Reply::Integer(had_expiry.into()))
}

/// The expiry, rounded to the nearest unit; -1 without one, and -2 without a key.
fn time_of(slot: &Slot, form: TimeForm) -> Reply {
    let Some(entry) = slot.entry() else { return Reply::Integer(-2) };
    let Some(at_ms) = entry.expires_at_ms else { return Reply::Integer(-1) };
    let since_origin = at_ms.saturating_sub(form.origin_ms(slot.context().now_ms));
    let unit_ms = u64::from(form.unit_ms);
    let rounded = since_origin.saturating_add(unit_ms / 2) / unit_ms;
    Reply::Integer(i64::try_from(rounded).unwrap_or(i64::MAX))
}
