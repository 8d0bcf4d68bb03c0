//! The question and the failure of `kvctl del --prefix`.

use kvorum_bulk::DeleteError;
use kvorum_cli::Failure;
use kvorum_cli::internal::quoted;

use crate::internal::wording::{amended, number_of_keys};

/// Asks whether to delete the `matching` keys.
pub fn question(matching: u64, prefix: &[u8], keyspace: &str) -> String {
    let which = if prefix.is_empty() {
        format!("all {}", number_of_keys(matching))
    } else {
        format!("{} with prefix {}", number_of_keys(matching), quoted(prefix))
    };
    format!("delete {which} in keyspace `{keyspace}`?")
}

/// Explains an error, and says how many keys were deleted before it.
pub fn failure(error: &DeleteError) -> Failure {
    let what = match &error.key {
        Some(key) => format!("delete {}", quoted(key)),
        None => "find the keys to delete".to_owned(),
    };
    let failure = Failure::offering("-w", &what, &error.source);
    let deleted = number_of_keys(error.deleted);
    let tally = match (error.deleted, error.indeterminate) {
        (0, 0) => return failure,
        (_, 0) => format!("{deleted} were deleted"),
        (_, unknown) => format!("{deleted} were deleted and {unknown} may have been"),
    };
    amended(failure, |message| format!("{message}; {tally}, rerun the command to continue"))
}
