//! Finds the key with a stale read in a Jepsen history, and saves its timeline.

use kvorum_history::{edn, jsonl};

const HISTORY: &str = "
{:process 0, :type :invoke, :f :write, :value [1 10]}
{:process 0, :type :info, :f :write, :value [1 10]}
{:process 1, :type :invoke, :f :read, :value [1 nil]}
{:process 1, :type :ok, :f :read, :value [1 10]}
{:process 1, :type :invoke, :f :write, :value [2 20]}
{:process 1, :type :ok, :f :write, :value [2 20]}
{:process 1, :type :invoke, :f :cas, :value [2 [20 21]]}
{:process 1, :type :ok, :f :cas, :value [2 [20 21]]}
{:process 2, :type :invoke, :f :read, :value [2 nil]}
{:process 2, :type :ok, :f :read, :value [2 20]}";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let reader = edn::Reader::new(jsonl::Object::Register).independent(true);
    for history in reader.read(HISTORY.as_bytes())?.keys() {
        match history.check() {
            Ok(_) => println!("key {}: linearizable", history.key()),
            Err(error) => {
                let stuck = error.stuck().ok_or("the history is undecided")?;
                std::fs::write("violation.html", history.to_html(stuck))?;
                println!("key {}: not linearizable, see violation.html", history.key());
            }
        }
    }
    Ok(())
}
