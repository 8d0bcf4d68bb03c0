//! A database in memory for unit tests, which are written as commands and their replies.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{Budget, Command, Context, Entry, Kind, Outcome, Program, Reply, Route, Slot, Step};

pub(crate) struct Database {
    pub(crate) context: Context,
    pub(crate) entries: BTreeMap<Bytes, Entry>,
}

/// Splits a line at spaces. `""` is the empty string.
pub(crate) fn args(line: &str) -> Vec<Bytes> {
    line.split_whitespace().map(|word| word.replace("\"\"", "").into()).collect()
}

pub(crate) fn step(line: &str) -> Step {
    Step::Command(Command::resolve(&args(line)).unwrap(), args(line))
}

/// Runs a transcript on a new database.
#[track_caller]
pub(crate) fn check(transcript: &str) {
    Database::new().check(transcript);
}

impl Database {
    /// The time is 1,000 s after the epoch, and the key `list` holds a list.
    pub(crate) fn new() -> Self {
        let list = Entry::new(Kind::List, Bytes::from_static(b"\x01a"), None);
        Self { context: Context::new(1_000_000, 0), entries: [("list".into(), list)].into() }
    }

    /// Each line is `command => reply`. For an error, its start is enough.
    #[track_caller]
    pub(crate) fn check(&mut self, transcript: &str) {
        for line in transcript.lines().filter(|line| !line.trim().is_empty()) {
            let (command, expected) = line.split_once(" => ").unwrap();
            let reply = self.run(&args(command));
            let (text, is_error) = (render(&reply), matches!(reply, Reply::Error(_)));
            let is_equal = text == expected || (is_error && text.starts_with(expected));
            assert!(is_equal, "{}: got {text}", line.trim());
        }
    }

    pub(crate) fn run(&mut self, args: &[Bytes]) -> Reply {
        let command = match Command::resolve(args) {
            Ok(command) => command,
            Err(error) => return error.into(),
        };
        match command.route(args) {
            Route::Key(key) => self.apply(&key, Step::Command(command, args.to_vec())),
            Route::Split(split) => {
                let replies = split.parts().iter().map(|(key, step)| self.apply(key, step.clone()));
                split.combine(replies.collect())
            }
            Route::Gather(gather) => {
                let slots = gather.keys().iter().map(|key| self.slot(key));
                let (reply, writes) = gather.evaluate(slots.collect());
                for (index, step) in writes {
                    assert_eq!(self.apply(&gather.keys()[index], step), Reply::OK);
                }
                reply
            }
            Route::Reply(reply) => reply,
            Route::Refused(error) => error.into(),
            Route::FrontEnd => Reply::Status("front end".into()),
        }
    }

    pub(crate) fn slot(&self, key: &[u8]) -> Slot {
        Slot::new(self.entries.get(key).cloned(), self.context)
    }

    fn apply(&mut self, key: &Bytes, step: Step) -> Reply {
        let (mut slot, program) = (self.slot(key), Program::new(vec![step]));
        let outcome =
            program.evaluate(&mut slot, 0, &mut { Budget::FULL }, |_, _, _| unreachable!());
        let Outcome::Replies(mut replies) = outcome else { return Reply::Status("slow".into()) };
        let reply = replies.remove(0);
        if slot.is_changed() {
            assert!(!program.is_read_only() && !matches!(reply, Reply::Error(_)), "{program:?}");
            self.entries.remove(key);
            self.entries.extend(slot.into_entry().map(|entry| (key.clone(), entry)));
        }
        reply
    }
}

pub(crate) fn render(reply: &Reply) -> String {
    let list = |items: &[Reply]| items.iter().map(render).collect::<Vec<_>>().join(" ");
    match reply {
        Reply::Status(text) => text.to_string(),
        Reply::Error(error) => error.to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) if bytes.len() > 1000 => format!("<{} bytes>", bytes.len()),
        Reply::Bulk(bytes) => format!("'{}'", bytes.escape_ascii()),
        Reply::Null => "nil".to_owned(),
        Reply::Array(items) => format!("[{}]", list(items)),
        Reply::Set(items) => format!("({})", list(items)),
        Reply::Map(pairs) => {
            let pairs =
                pairs.iter().map(|(key, value)| format!("{}: {}", render(key), render(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
        other => format!("{other:?}"),
    }
}
