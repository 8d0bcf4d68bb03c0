//! Tests of the deprecated entry points.

use super::bench::{address, seconds};
use super::security::{create_root, three_nodes};
use crate::control::Requester;

#[test]
#[expect(deprecated, reason = "tests released methods")]
fn a_requester_that_is_named_after_the_request_is_checked() {
    let mut bench = three_nodes();
    for (ticket, user, is_allowed) in [(1, "dropped", false), (2, "anonymous", true)] {
        let now = bench.now();
        let mut effects = Vec::new();
        let control = &mut bench.at(1).control;
        control.change_security(now, ticket, create_root(1).into(), seconds(5), &mut effects);
        control.attribute_change(ticket, Requester::new(user.into(), None, vec![]));
        bench.perform(address(1), effects);
        bench.run(seconds(2));
        assert_eq!(bench.at(1).outcomes[&ticket].is_ok(), is_allowed, "{user}");
    }
}
