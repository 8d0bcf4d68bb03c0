//! A multi-value register, the CRDT: a write replaces the values that its replica has seen, and
//! concurrent writes are all kept. It needs no wall clock. Run with `cargo run -p kvorum-vclock
//! --example multi_value_register`.
//!
//! `register.rs` adds what a store needs: clients with their own contexts, deletes and garbage
//! collection.

use kvorum_vclock::{Error, Siblings};

/// One replica of the register.
struct Register<V> {
    /// Unique to this replica. One that has lost its state must continue under a new name.
    actor: &'static str,
    /// What replicas send each other. The feature `serde` makes it serialisable.
    state: Siblings<&'static str, V>,
}

impl<V: Clone> Register<V> {
    fn new(actor: &'static str) -> Self {
        Self { actor, state: Siblings::new() }
    }

    fn read(&self) -> Vec<V> {
        self.state.values().map(|(_, value)| value.clone()).collect()
    }

    fn write(&mut self, value: V) -> Result<(), Error> {
        self.state.write(self.actor, value)
    }

    /// States may arrive late, repeatedly and in any order.
    fn merge(&mut self, state: &Siblings<&'static str, V>) {
        self.state.merge(state);
    }
}

fn main() -> Result<(), Error> {
    let (mut phone, mut laptop) = (Register::new("phone"), Register::new("laptop"));
    phone.write("draft")?;
    let delayed = phone.state.clone();
    laptop.merge(&phone.state);

    phone.write("red")?;
    laptop.write("blue")?;
    println!("offline edits are {}", phone.state.compare(&laptop.state));
    phone.merge(&laptop.state);
    println!("both are kept: {}", phone.state);
    assert_eq!(phone.read(), ["blue", "red"]);

    phone.write("purple")?;
    assert!(laptop.state < phone.state);
    laptop.merge(&phone.state);
    laptop.merge(&delayed);
    println!("a write that has seen both replaces them: {}", laptop.state);
    assert_eq!(laptop.read(), ["purple"], "the delayed draft does not return");
    assert_eq!(laptop.state, phone.state);
    Ok(())
}

#[test]
fn the_example_runs() -> Result<(), Error> {
    main()
}
