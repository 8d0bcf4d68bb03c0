//! The reasons of errors from a key's leader before peer protocol 14, which sends only their text.

use kvorum_redis::{Command, Error, Reason, Reply};

/// A longer error is a script's own, and is not searched.
const MAX_ERROR_BYTES: usize = 2048;
/// The first match wins.
const PHRASES: &[(&str, Reason)] = &[
    ("is not allowed from script", Reason::UnsupportedInScript),
    ("Unknown Redis command called from script", Reason::UnsupportedInScript),
    ("is not supported; use the default settings", Reason::UnsupportedInScript),
    ("nonexistent global variable 'load'", Reason::UnsupportedInScript),
    ("nonexistent global variable 'loadstring'", Reason::UnsupportedInScript),
    (" is not supported: ", Reason::UnsupportedCommand),
    ("a script can touch only one key", Reason::MultiKeyScript),
    ("the database's max-pair", Reason::ValueSize),
    ("the reply would ", Reason::ReplySize),
    ("pass data as arguments", Reason::ScriptLimit),
    ("reached lua stack limit", Reason::ScriptLimit),
    ("pattern too complex", Reason::ScriptLimit),
    ("LCS allows at most", Reason::WorkLimit),
    ("name each key once", Reason::WorkLimit),
];

pub(crate) fn restore_reasons(reply: &mut Reply) {
    match reply {
        Reply::Array(replies) => {
            for reply in replies {
                restore_reasons(reply);
            }
        }
        Reply::Error(error) if error.as_str().len() <= MAX_ERROR_BYTES => {
            *error = recognise(error.as_str());
        }
        _ => {}
    }
}

fn recognise(text: &str) -> Error {
    if let Some(command) = unsupported_in_script(text) {
        return command.refusal("").reworded(text).with_reason(Reason::UnsupportedInScript);
    }
    let found = PHRASES.iter().find(|(phrase, _)| text.contains(phrase));
    Error::new(text).with_reason(found.map(|(_, reason)| *reason))
}

/// The unsupported command that has ended a script with this error.
fn unsupported_in_script(text: &str) -> Option<&'static Command> {
    let title = text.strip_prefix("ERR ")?.split_once(" is not supported: ")?.0;
    Command::find(title.replace(' ', "|").as_bytes()).filter(|_| text.contains("@user_script"))
}
