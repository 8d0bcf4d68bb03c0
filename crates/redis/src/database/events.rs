//! The keyspace events of a command, in the order of Redis 7.2. They are derived from its slots
//! after it has run, and only if notifications are on.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Database;
use super::notifications::Class;
use crate::collections::is;
use crate::generic::expiry::TimeForm;
use crate::table::Action;
use crate::{Attribute, Command, Error, Group};

impl Database<'_> {
    /// Publishes the events of a command that has succeeded.
    pub(super) fn announce(&mut self, command: &Command, args: &[Bytes]) {
        if reports_misses(command, args) {
            self.announce_misses(command, args);
        }
        let mut keys: Vec<_> = command.keys(args).collect();
        keys.retain(|key| self.slots.get(key).is_written());
        match (command.name, &keys[..]) {
            ("rename" | "renamenx", [source, destination]) => {
                self.notify(Class::New, "new", destination);
                self.notify(Class::Generic, "rename_from", source);
                self.notify(Class::Generic, "rename_to", destination);
            }
            ("copy", [destination]) => {
                self.notify(Class::New, "new", destination);
                self.notify(Class::Generic, "copy_to", destination);
            }
            ("restore" | "restore-asking", [key]) if self.slots.get(key).entry().is_some() => {
                self.notify(Class::New, "new", key);
                self.notify(Class::Generic, "restore", key);
            }
            ("lmove" | "blmove" | "rpoplpush" | "brpoplpush", [source, destination]) => {
                let pops_head = args.len() > 4 && is(&args[3], "left");
                let pushes_tail = args.len() > 4 && is(&args[4], "right");
                self.changed(Class::List, if pushes_tail { "rpush" } else { "lpush" }, destination);
                self.changed(Class::List, if pops_head { "lpop" } else { "rpop" }, source);
            }
            ("smove", _) => {
                for (key, event) in keys.into_iter().zip(["srem", "sadd"]) {
                    self.changed(Class::Set, event, key);
                }
            }
            ("set" | "setex" | "psetex" | "setnx" | "getset" | "mset" | "msetnx", _) => {
                self.announce_sets(command, args, keys);
            }
            _ if command.group() == Group::Stream => self.announce_streams(keys),
            _ => self.announce_each(command, keys),
        }
    }

    /// Some commands fail only after they have missed their key.
    pub(super) fn announce_failure(&mut self, command: &Command, args: &[Bytes], error: &Error) {
        let name = command.base_name();
        if command.has(Attribute::MissesBeforeParsing)
            || (name == "xpending" && error.code() == "NOGROUP")
        {
            self.announce_misses(command, args);
        }
    }

    fn announce_misses(&mut self, command: &Command, args: &[Bytes]) {
        for key in command.keys(args) {
            if !self.slots.get(key).existed {
                self.announce_miss(key);
            }
        }
    }

    pub(super) fn announce_miss(&mut self, key: &[u8]) {
        self.notify(Class::Miss, "keymiss", key);
    }

    fn announce_sets(&mut self, command: &Command, args: &[Bytes], keys: Vec<&Bytes>) {
        let has_ttl = match command.name {
            "set" => args[3..].iter().any(|option| TimeForm::of_option(option).is_some()),
            name => matches!(name, "setex" | "psetex"),
        };
        let mut created = BTreeSet::new();
        for key in keys {
            if !self.slots.get(key).existed && created.insert(key) {
                self.notify(Class::New, "new", key);
            }
            self.notify(Class::String, "set", key);
            if has_ttl {
                self.notify(Class::Generic, "expire", key);
            }
            if self.slots.get(key).entry().is_none() {
                self.notify(Class::Expired, "expired", key);
            }
        }
    }

    /// Many writes to a stream have no event, so its commands name theirs.
    fn announce_streams(&mut self, keys: Vec<&Bytes>) {
        for key in keys {
            if !self.slots.get(key).existed {
                self.notify(Class::New, "new", key);
            }
            for event in self.slots.get(key).event.take().unwrap_or_default().split_whitespace() {
                self.notify(Class::Stream, event, key);
            }
        }
    }

    /// The usual case: one event for each written key.
    fn announce_each(&mut self, command: &Command, keys: Vec<&Bytes>) {
        let class = class_of(command);
        let mut seen = BTreeSet::new();
        for key in keys.into_iter().filter(|key| seen.insert(*key)) {
            let slot = self.slots.get(key);
            let removes_elements = class != Class::Generic && !command.needs_space();
            if slot.entry().is_some() || removes_elements {
                let event = slot.event.unwrap_or_else(|| event_of(command));
                self.changed(class, event, key);
            } else {
                self.notify(Class::Generic, "del", key);
            }
        }
    }

    /// Publishes an event after `new` if it has created the key, and before `del` if it has
    /// emptied it.
    fn changed(&mut self, class: Class, event: &str, key: &[u8]) {
        if !self.slots.get(key).existed {
            self.notify(Class::New, "new", key);
        }
        if self.slots.get(key).is_touched {
            self.notify(class, event, key);
        }
        if self.slots.get(key).entry().is_none() {
            self.notify(Class::Generic, "del", key);
        }
    }

    fn notify(&mut self, class: Class, event: &str, key: &[u8]) {
        let settings = self.settings;
        for message in settings.notifications.messages(class, event, settings.number, key) {
            self.publish(message);
        }
    }
}

/// Whether each absent key is a miss. Commands that combine keys note their misses themselves.
fn reports_misses(command: &Command, args: &[Bytes]) -> bool {
    match command.name {
        "getset" | "getdel" | "getex" | "xack" => true,
        "set" => args[3..].iter().any(|option| is(option, "get")),
        "bitfield" => !args[2..].iter().any(|word| is(word, "set") || is(word, "incrby")),
        "memory|usage" => false,
        _ => {
            command.is_read()
                && matches!(
                    command.action,
                    Action::OneKey(_) | Action::Split(..) | Action::Stream(_)
                )
        }
    }
}

fn class_of(command: &Command) -> Class {
    match (command.name, command.group()) {
        ("getdel" | "getex", _) => Class::Generic,
        ("sort", _) | (_, Group::List) => Class::List,
        (_, Group::String | Group::Bitmap | Group::HyperLogLog) => Class::String,
        (_, Group::Hash) => Class::Hash,
        (_, Group::Set) => Class::Set,
        (_, Group::SortedSet | Group::Geo) => Class::SortedSet,
        _ => Class::Generic,
    }
}

fn event_of(command: &Command) -> &'static str {
    match command.name {
        "incr" | "decr" | "decrby" => "incrby",
        "bitfield" => "setbit",
        "bitop" => "set",
        "geoadd" => "zadd",
        "georadius" | "georadiusbymember" => "georadiusstore",
        "hmset" | "hsetnx" => "hset",
        "lpushx" => "lpush",
        "rpushx" => "rpush",
        "sort" => "sortstore",
        name => name,
    }
}
