//! Runs the crate's examples. They share this binary, because each needs the fake node.
#![expect(dead_code, reason = "the examples' `main` functions only parse and print")]

use super::store::node;

#[path = "../../../examples/blocking_visits.rs"]
mod blocking_visits;
#[path = "../../../examples/invoice_numbers.rs"]
mod invoice_numbers;
#[path = "../../../examples/shopping_cart.rs"]
mod shopping_cart;
#[path = "../../../examples/web_sessions.rs"]
mod web_sessions;

#[tokio::test]
async fn a_logout_ends_only_the_sessions_of_its_user() {
    assert_eq!(web_sessions::run(&node().await.address).await.unwrap(), ["Grace"]);
}

#[tokio::test]
async fn a_cart_keeps_removals_and_quantities() {
    let cart = shopping_cart::run(&node().await.address).await.unwrap();
    assert_eq!(cart, [("eggs".to_owned(), 12)].into());
}

#[tokio::test]
async fn invoice_numbers_are_distinct() {
    assert_eq!(invoice_numbers::run(&node().await.address).await.unwrap(), [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn every_visit_is_counted() {
    let address = node().await.address;
    let counters = tokio::task::spawn_blocking(move || blocking_visits::run(&address).unwrap());
    let expected = [("/", "2"), ("/about", "1")].map(|(page, count)| (page.into(), count.into()));
    assert_eq!(counters.await.unwrap(), expected.into());
}
