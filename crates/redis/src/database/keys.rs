//! The commands that list or count all keys, including the database's own writes.

use bytes::Bytes;

use super::{Database, STEPS_PER_KEY};
use crate::collections::{is, parse_cursor};
use crate::number::parse_integer;
use crate::run::Failure;
use crate::{Budget, Command, Error, Kind, Reply, Slot, glob};

const NOT_WHOLE: &str = "with placement tag, a script or transaction sees only one slot";

impl Database<'_> {
    /// Runs `DBSIZE`, `KEYS`, `SCAN` or `RANDOMKEY`.
    pub(super) fn inspect(
        &mut self,
        command: &Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Failure> {
        Ok(match command.name {
            _ if !self.settings.is_whole => command.refusal(NOT_WHOLE).into(),
            "dbsize" => {
                Reply::Integer(self.added_keys.saturating_add_unsigned(self.store.rows.count()?))
            }
            "keys" => Reply::Array(self.find(&args[1], None, usize::MAX, budget)?),
            "scan" => self.scan(args, budget)?,
            _ => {
                let keys = self.find(b"*", None, 1, budget)?;
                let index = Slot::new(None, self.next_context()).random_below(keys.len().max(1));
                keys.into_iter().nth(index).unwrap_or(Reply::Null)
            }
        })
    }

    fn scan(&mut self, args: &[Bytes], budget: &mut Budget) -> Result<Reply, Failure> {
        parse_cursor(&args[1])?;
        let mut pattern = &b"*"[..];
        let mut kind = None;
        for option in args[2..].chunks(2) {
            match option {
                [name, count] if is(name, "count") && parse_integer(count)? > 0 => {}
                [name, text] if is(name, "match") => pattern = text,
                [name, text] if is(name, "type") => kind = Some(text),
                _ => return Err(Error::SYNTAX.into()),
            }
        }
        let keys = self.find(pattern, kind, usize::MAX, budget)?;
        Ok(Reply::Array(vec![Reply::bulk("0"), Reply::Array(keys)]))
    }

    /// The keys that match a pattern and a type. It reads no further page once it has `enough`.
    fn find(
        &mut self,
        pattern: &[u8],
        kind_name: Option<&Bytes>,
        enough: usize,
        budget: &mut Budget,
    ) -> Result<Vec<Reply>, Failure> {
        let prefix = Bytes::from(glob::literal_prefix(pattern));
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut consider = |key: &Bytes, kind: Option<Kind>, found: &mut Vec<Reply>| {
            budget.spend(STEPS_PER_KEY)?;
            if kind.is_some_and(|kind| kind_name.is_none_or(|name| is(name, kind.name())))
                && glob::matches_within(pattern, key, budget)?
            {
                bytes += size_of::<Reply>() + key.len();
                found.push(Reply::Bulk(key.clone()));
            }
            budget.fit::<u8>(bytes)
        };
        let written = self.writes.range(prefix.clone()..);
        for (key, entry) in written.take_while(|(key, _)| key.starts_with(&prefix)) {
            consider(key, entry.as_ref().map(|entry| entry.kind), &mut found)?;
        }
        let mut after = None;
        loop {
            let (page, next) = self.store.rows.keys(&prefix, after.as_ref())?;
            for (key, kind) in page.iter().filter(|(key, _)| !self.writes.contains_key(key)) {
                consider(key, Some(*kind), &mut found)?;
            }
            if next.is_none() || found.len() >= enough {
                return Ok(found);
            }
            after = next;
        }
    }
}
