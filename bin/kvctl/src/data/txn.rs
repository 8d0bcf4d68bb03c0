//! `kvctl txn`.

mod input;

use kvorum_cli::{Exit, Failure};
use kvorum_inspect::internal::data::txn::{as_json, text};

use crate::args::TxnArgs;
use crate::output::print_json;
use crate::output::terminal::print_data;
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: TxnArgs) -> Result<(), Failure> {
    let transaction = input::read(&args.file)?;
    let result = target.client.transact(&transaction).await;
    let result = result.map_err(|error| Failure::of("run the transaction", &error))?;
    let printed = if target.wants_json() {
        as_json(&transaction, &result).and_then(|json| print_json(&json))
    } else {
        text(&transaction, &result).and_then(|text| print_data(&text))
    };
    // A closed pipe must not turn a failed condition into success.
    if !result.succeeded {
        return Err(Failure::new(
            Exit::Nothing,
            "a condition does not hold, so `then` has not run",
        ));
    }
    printed
}
