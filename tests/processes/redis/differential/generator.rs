//! Turns a seed into rounds of commands. A round has pipelines, which two clients send in turn.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_redis::{Command, Group, Route};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use super::grammar::{
    GEO_KEYS, HYPERLOGLOG_KEYS, JOURNAL_SETUP, JUNK, KEY_NAMES, RARE, RULES, SETUP, STREAM_KEYS,
    TAG,
};
use super::{Args, Placement, compare, is_keyword, limits, name_of};

/// Commands that together show all there is to a key.
const INSPECTION: [&str; 7] =
    ["TYPE", "PEXPIRETIME", "GET", "HGETALL", "LRANGE 0 -1", "SMEMBERS", "ZRANGE 0 -1 WITHSCORES"];

const WRAPPERS: [&str; 3] = [
    "return redis.pcall(unpack(ARGV))",
    "return {redis.call(unpack(ARGV)), 1}",
    "redis.setresp(3) return redis.pcall(unpack(ARGV))",
];

/// Runs commands, each preceded by its length, with the function that the first argument names.
const SEQUENCE: &str = "local replies, at = {}, 2 while ARGV[at] do \
    replies[#replies + 1] = redis[ARGV[1]](unpack(ARGV, at + 1, at + ARGV[at])) \
    at = at + ARGV[at] + 1 end return replies";

pub(super) struct Generator {
    random: SplitMix64,
    placement: Placement,
    preferred: &'static str,
}

impl Generator {
    pub(super) fn new(seed: u64, placement: Placement) -> Self {
        let groups = placement.groups();
        // Each group gets an even and an odd seed in turn, and so both protocols.
        Self {
            random: SplitMix64::seed_from_u64(seed),
            placement,
            preferred: groups[(seed / 2) as usize % groups.len()],
        }
    }

    /// Commands that remove all data and scripts, and create keys of all types.
    pub(super) fn setup(&mut self) -> Vec<Args> {
        // Too rare among the random commands to be sure of its turn.
        let mut setup = vec![vec!["FLUSHDB".into()]];
        setup.extend(SETUP.split('|').map(|template| self.expand(template)));
        if self.placement != Placement::Key {
            setup.extend(JOURNAL_SETUP.split('|').map(|template| self.expand(template)));
        }
        setup
    }

    /// Some commands, and then others that inspect the keys that they wrote.
    pub(super) fn round(&mut self) -> Vec<Vec<Args>> {
        let placement = self.placement;
        let mut round = Vec::new();
        let mut last = match self.below(if placement == Placement::Key { 200 } else { 250 }) {
            0 => vec![self.expand(RARE)],
            1..20 => self.transaction(|_| true),
            20..40 => self.watched_transaction(),
            40..100 => (0..8).flat_map(|_| self.commands(is_pipelined)).collect(),
            100..120 => self.wrapped_in_script(),
            200..225 => self.script_with_undeclared_keys(),
            225.. => {
                round.push(vec![self.expand("WATCH $key+"), self.expand("WATCH $key")]);
                let is_wanted = |args: &Args| is_pipelined(args) && !limits::escapes_watch(args);
                round.push((0..2).flat_map(|_| self.commands(is_wanted)).collect());
                self.transaction(|args| {
                    limits::is_atomic(args, placement) || name_of(args) == "eval"
                })
            }
            _ => self.commands(|_| true),
        };
        last.extend(self.inspection(&[round.concat(), last.clone()].concat()));
        round.push(last);
        round
    }

    fn inspection(&mut self, commands: &[Args]) -> Vec<Args> {
        let written = commands.iter().filter_map(|args| {
            let command = Command::resolve(args).ok().filter(|command| command.is_write())?;
            Some(command.keys(args).cloned())
        });
        let keys: BTreeSet<_> = written.flatten().collect();
        keys.iter().flat_map(|key| self.inspect(key)).collect()
    }

    fn inspect(&mut self, key: &Bytes) -> Vec<Args> {
        if limits::is_among(key, HYPERLOGLOG_KEYS) {
            vec![self.on_key("PFCOUNT", key)]
        } else if limits::is_among(key, STREAM_KEYS) {
            let mut info = self.expand("XINFO STREAM FULL COUNT 0");
            info.insert(2, key.clone());
            vec![info]
        } else {
            INSPECTION.map(|template| self.on_key(template, key)).into()
        }
    }

    fn transaction(&mut self, is_wanted: impl Fn(&Args) -> bool) -> Vec<Args> {
        let mut round = vec![self.expand("MULTI")];
        for _ in 0..self.below(5) {
            round.extend(self.commands(|args| is_pipelined(args) && is_wanted(args)));
        }
        if self.below(10) == 0 {
            round.push(self.expand("MULTI | WATCH s1 | UNWATCH | PING | ECHO $value"));
        }
        round.push(self.expand("EXEC | EXEC | EXEC | EXEC | EXEC | DISCARD"));
        if self.below(10) == 0 {
            round.push(self.expand("EXEC | DISCARD"));
        }
        round
    }

    /// A command between `WATCH` and `MULTI` shows whether it counts as a change.
    fn watched_transaction(&mut self) -> Vec<Args> {
        let between = self.commands(|args| is_pipelined(args) && only_key(args).is_some());
        let key = only_key(&between[0]).unwrap();
        let mut round = [vec![self.on_key("WATCH", &key)], between].concat();
        if self.below(10) == 0 {
            round.push(self.expand("UNWATCH"));
        }
        // A key that only a mutation names would take too long to come up again.
        let is_common = key.len() == 2 && key[0].is_ascii_lowercase();
        match is_common {
            true => round.extend(self.transaction(|args| only_key(args).as_ref() == Some(&key))),
            false => round.extend(["MULTI", "EXEC"].map(|template| self.expand(template))),
        }
        round
    }

    fn wrapped_in_script(&mut self) -> Vec<Args> {
        let mut commands = self.commands(|args| {
            let is_script = Command::resolve(args).is_ok_and(|it| it.group() == Group::Scripting);
            only_key(args).is_some() && compare::is_exact(args) && is_pipelined(args) && !is_script
        });
        let (inner, wrapper) = (commands.pop().unwrap(), WRAPPERS[self.below(WRAPPERS.len())]);
        let outer = ["EVAL".into(), wrapper.into(), "1".into(), only_key(&inner).unwrap()];
        commands.push([&outer[..], &inner].concat());
        commands
    }

    fn script_with_undeclared_keys(&mut self) -> Vec<Args> {
        let placement = self.placement;
        let is_wanted = |args: &Args| {
            // An error would skip the command that must follow a `SORT`.
            !name_of(args).starts_with("sort")
                && limits::is_atomic(args, placement)
                && compare::is_exact(args)
                && is_pipelined(args)
        };
        let commands: Vec<_> = (0..3).flat_map(|_| self.commands(is_wanted)).collect();
        let mut script = self.expand("EVAL 0 call | EVAL 0 pcall | EVAL 2 $key $key pcall");
        script.insert(1, SEQUENCE.into());
        for args in &commands {
            script.push(args.len().to_string().into());
            script.extend_from_slice(args);
        }
        [vec![script], self.inspection(&commands)].concat()
    }

    /// One wanted command, with those that it needs for its effect to be determined.
    fn commands(&mut self, is_wanted: impl Fn(&Args) -> bool) -> Vec<Args> {
        let groups = self.placement.groups();
        let args = loop {
            let any = groups[self.below(groups.len())];
            let group = if self.below(3) == 0 { any } else { self.preferred };
            let mut args = self.expand(group);
            if self.below(5) == 0 {
                self.mutate(&mut args);
            }
            if limits::is_comparable(&args, self.placement) && is_wanted(&args) {
                break args;
            }
        };
        let name = name_of(&args);
        if name == "spop" {
            // The servers take different members.
            let after = ["SCARD", "DEL"].map(|template| self.on_key(template, &args[1]));
            return [&[args][..], &after].concat();
        }
        if name.starts_with("sort") {
            // Redis takes a sorted set out of its compact form, and this brings it back.
            let mut compact = self.on_key("ZRANGESTORE 0 -1", &args[1]);
            compact.insert(1, args[1].clone());
            return vec![args, compact];
        }
        let has_bylex = name.starts_with("zrange") && args.iter().any(|it| is_keyword(it, "bylex"));
        if name.contains("lex") || has_bylex {
            // A range of strings is specified only among equal scores.
            let key = &args[if name == "zrangestore" { 2 } else { 1 }];
            let mut level = self.on_key("ZUNIONSTORE 1 WEIGHTS 0", key);
            level.insert(3, key.clone());
            return vec![level, args];
        }
        vec![args]
    }

    /// Removes, inserts or replaces arguments, or changes their case.
    fn mutate(&mut self, args: &mut Args) {
        let (position, junk) = (1 + self.below(args.len()), self.expand(JUNK).remove(0));
        match self.below(6) {
            _ if position == args.len() => args.push(junk),
            0 => args.truncate(position),
            1 => drop(args.remove(position)),
            2 => args.insert(position, junk),
            3 => args.iter_mut().for_each(|arg| *arg = arg.to_ascii_lowercase().into()),
            _ => args[position] = junk,
        }
    }

    /// A command with the key inserted after its name.
    fn on_key(&mut self, template: &str, key: &Bytes) -> Args {
        let mut args = self.expand(template);
        args.insert(1, key.clone());
        args
    }

    fn expand(&mut self, alternatives: &str) -> Args {
        let alternatives: Vec<_> = alternatives.split('|').collect();
        let mut args = Vec::new();
        for word in alternatives[self.below(alternatives.len())].split_whitespace() {
            let Some(rule) = word.strip_prefix('$') else {
                let mut keys =
                    KEY_NAMES.split(' ').chain(STREAM_KEYS).chain(HYPERLOGLOG_KEYS).chain(GEO_KEYS);
                let has_tag = self.placement == Placement::Tag && keys.any(|key| key == word);
                args.push(unescape(&[if has_tag { TAG } else { "" }, word].concat()));
                continue;
            };
            let times = match rule.as_bytes().last() {
                Some(b'?') => self.below(2),
                Some(b'*') => self.below(3),
                Some(b'+') => 1 + self.below(3),
                _ => 1,
            };
            for _ in 0..times {
                args.extend(self.apply(rule.trim_end_matches(['?', '*', '+'])));
            }
        }
        args
    }

    fn apply(&mut self, name: &str) -> Args {
        match name {
            // Each TTL is new, since comparing two equal ones depends on the time between them.
            "distant" => {
                let ttl = limits::DISTANT.start + self.below(limits::DISTANT.len());
                vec![ttl.to_string().into()]
            }
            "long" => vec!["ab".repeat(60 + self.below(10)).into()],
            _ => self.expand(RULES.iter().find(|rule| rule.0 == name).expect(name).1),
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.random.next_u64() % bound as u64) as usize
    }
}

/// Whether a command can share a round with others. A scan needs its own to be followed, and an
/// expired key needs the inspection to come next.
fn is_pipelined(args: &Args) -> bool {
    limits::cursor_position(args).is_none() && !limits::may_store_expired_key(args)
}

fn only_key(args: &Args) -> Option<Bytes> {
    let command = Command::resolve(args).ok()?;
    match command.route(args) {
        Route::Key(key) => Some(key),
        _ => command.keys(args).next().filter(|_| command.group() == Group::Scripting).cloned(),
    }
}

fn unescape(word: &str) -> Bytes {
    let mut parts = word.strip_prefix("''").unwrap_or(word).split('%');
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(&part.as_bytes()[2..]);
    }
    bytes.into()
}
