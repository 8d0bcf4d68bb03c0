//! A shopping cart in a `causal` keyspace: concurrent writes become siblings, which the next write
//! merges.
//!
//! A union of the siblings would bring removed items back. So each device numbers its additions,
//! and the cart notes the last number that it has seen of each device. A line that a sibling has
//! seen but lacks was removed there. This is an observed-remove set without tombstones, so the
//! value does not grow with its removals.
//!
//! Usage: `cargo run --example shopping_cart -- HOST:PORT`

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use kvorum_client::{Bytes, Change, Client, Config, NewKeyspace};
use serde::{Deserialize, Serialize};

const USER: &str = "ada";

#[derive(Clone, Default, Serialize, Deserialize)]
struct Cart {
    /// The number of each device's last addition, whether or not its line is still here.
    seen: BTreeMap<String, u64>,
    lines: BTreeSet<Line>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Line {
    device: String,
    number: u64,
    item: String,
    quantity: u32,
}

impl Cart {
    fn decode(value: &Bytes) -> Cart {
        serde_json::from_slice(value).expect("only this program writes carts")
    }

    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("all keys are strings").into()
    }

    fn has_removed(&self, line: &Line) -> bool {
        let has_seen = self.seen.get(&line.device).is_some_and(|last| line.number <= *last);
        has_seen && !self.lines.contains(line)
    }

    fn merge(mut self, other: Cart) -> Cart {
        let added: Vec<Line> =
            other.lines.iter().filter(|line| !self.has_removed(line)).cloned().collect();
        self.lines.retain(|line| !other.has_removed(line));
        self.lines.extend(added);
        for (device, number) in other.seen {
            let last = self.seen.entry(device).or_default();
            *last = number.max(*last);
        }
        self
    }

    fn quantities(&self) -> BTreeMap<String, u32> {
        let mut quantities = BTreeMap::new();
        for line in &self.lines {
            *quantities.entry(line.item.clone()).or_default() += line.quantity;
        }
        quantities
    }
}

/// A device keeps its own copy of the cart. A read can miss the device's last write, and without
/// the copy it would then use a number twice. A device that has lost its copy needs a new name.
struct Device {
    name: String,
    copy: Cart,
}

impl Device {
    fn new(name: &str) -> Device {
        Device { name: name.to_owned(), copy: Cart::default() }
    }

    async fn add(
        &mut self,
        carts: &Client,
        item: &str,
        quantity: u32,
    ) -> Result<(), Box<dyn Error>> {
        let device = self.name.clone();
        self.sync(carts, |cart| {
            let number = cart.seen.get(&device).map_or(1, |last| last + 1);
            cart.seen.insert(device.clone(), number);
            cart.lines.insert(Line { device, number, item: item.to_owned(), quantity });
        })
        .await
    }

    async fn remove(&mut self, carts: &Client, item: &str) -> Result<(), Box<dyn Error>> {
        self.sync(carts, |cart| cart.lines.retain(|line| line.item != item)).await
    }

    async fn sync(
        &mut self,
        carts: &Client,
        edit: impl FnOnce(&mut Cart),
    ) -> Result<(), Box<dyn Error>> {
        let merge = |siblings: &[Bytes]| {
            siblings.iter().map(Cart::decode).fold(Cart::default(), Cart::merge).encode()
        };
        let change = |stored: Option<&Bytes>| {
            self.copy = self.copy.clone().merge(stored.map_or_default(Cart::decode));
            edit(&mut self.copy);
            Change::Set(self.copy.encode())
        };
        carts.merge_update(USER, merge, change).await?;
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1).ok_or("usage: shopping_cart HOST:PORT")?;
    println!("{:?}", run(&endpoint).await?);
    Ok(())
}

/// Returns the cart after two devices have changed it.
pub(crate) async fn run(endpoint: &str) -> Result<BTreeMap<String, u32>, Box<dyn Error>> {
    let client = Client::connect(Config::new([endpoint])).await?;
    client.admin().create_keyspace(&NewKeyspace::new("carts").mode("causal")).await?;
    let carts = client.in_keyspace("carts");

    let mut phone = Device::new("phone");
    let mut laptop = Device::new("laptop");
    phone.add(&carts, "milk", 2).await?;
    laptop.add(&carts, "eggs", 6).await?;
    phone.remove(&carts, "milk").await?;
    // A late write, which still has the milk, becomes a sibling.
    carts.put(USER, laptop.copy.encode()).await?;
    phone.add(&carts, "eggs", 6).await?;

    let stored = carts.get(USER).await?;
    Ok(stored.try_value()?.map_or_default(Cart::decode).quantities())
}
