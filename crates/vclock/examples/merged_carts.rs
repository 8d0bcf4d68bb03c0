//! The shopping cart of the Dynamo paper: concurrent updates on two replicas are both accepted, and
//! the next reader merges the siblings. Run with `cargo run -p kvorum-vclock --example
//! merged_carts`.
//!
//! The store keeps siblings, and the application merges them. An added item is never lost, but a
//! removed item can reappear if another sibling contains it (as section 4.4 of the paper notes).

use std::collections::BTreeSet;

use kvorum_vclock::{Context, Dot, Error, Hlc, Siblings, Timestamp};

type Cart = BTreeSet<&'static str>;

/// A replica. Its name is the actor of the writes that it coordinates.
struct Replica {
    name: &'static str,
    clock: Hlc,
    cart: Siblings<&'static str, Cart>,
}

impl Replica {
    fn new(name: &'static str) -> Self {
        Self { name, clock: Hlc::new(Timestamp::MIN, Timestamp::MAX, 500), cart: Siblings::new() }
    }

    /// Returns the merged cart, the number of siblings merged, and the context for the client's
    /// next write.
    fn get(&self) -> (Cart, usize, Context<&'static str>) {
        let merged = self.cart.values().flat_map(|(_, cart)| cart.iter().copied()).collect();
        (merged, self.cart.len(), self.cart.context())
    }

    fn put(
        &mut self,
        wall_ms: u64,
        context: &Context<&'static str>,
        cart: Cart,
    ) -> Result<(), Error> {
        let time = self.clock.mint_above(context.newest(), wall_ms)?;
        self.cart.put(context, Dot { time, actor: self.name }, cart)
    }
}

fn show(what: &str, replica: &Replica) {
    let versions: Vec<String> =
        replica.cart.values().map(|(dot, cart)| format!("{dot} {cart:?}")).collect();
    println!("{what:<34}{}", versions.join("  |  "));
}

fn main() -> Result<(), Error> {
    let (mut x, mut y) = (Replica::new("Sx"), Replica::new("Sy"));

    x.put(1_000, &Context::new(), Cart::from(["book"]))?;
    y.cart.merge(&x.cart);
    show("a book, at both replicas:", &y);

    // During a network partition, the same customer updates the cart on both replicas.
    let (mut cart, _, context) = x.get();
    cart.insert("lamp");
    x.put(2_000, &context, cart)?;
    show("Sx, the phone adds a lamp:", &x);

    let (mut cart, _, context) = y.get();
    cart.remove("book");
    cart.insert("chair");
    y.put(2_500, &context, cart)?;
    show("Sy, the laptop swaps for a chair:", &y);

    // The partition heals. The versions are concurrent, so both are kept as siblings.
    x.cart.merge(&y.cart);
    y.cart.merge(&x.cart);
    show("after the exchange:", &x);

    // The next reader merges the siblings. Its write carries their context, and replaces both.
    let (cart, versions, context) = y.get();
    println!("{:<34}{versions} versions merged to {cart:?}", "a reader at Sy:");
    y.put(3_000, &context, cart)?;
    x.cart.merge(&y.cart);
    show("the merged cart, at both replicas:", &x);

    assert_eq!(x.cart, y.cart);
    assert_eq!(
        x.get().0,
        Cart::from(["book", "chair", "lamp"]),
        "no added item is lost, and the removed book reappears"
    );
    Ok(())
}

#[test]
fn the_example_runs() -> Result<(), Error> {
    main()
}
