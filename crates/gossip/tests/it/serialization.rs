//! The feature `serde`, with a self-describing format (JSON) and a binary one (postcard).
#![cfg(test)]

use core::fmt::Debug;
use core::time::Duration;

use kvorum_gossip::{
    ClusterTag, Config, Effect, Event, Gossip, Incarnation, Input, Message, Setup, State,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

type Node = Gossip<u32, u32>;

fn to_json(value: impl Serialize) -> Value {
    serde_json::to_value(value).unwrap()
}

/// Checks that both formats preserve `value`, and returns the copy that passed through both.
fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> T {
    let copy: T = from_value(to_json(value)).unwrap();
    assert_eq!(&copy, value);
    let mut buffer = [0; 2000];
    let copy: T = postcard::from_bytes(postcard::to_slice(&copy, &mut buffer).unwrap()).unwrap();
    assert_eq!(&copy, value);
    copy
}

fn refusal<T: DeserializeOwned + Debug>(value: Value) -> String {
    from_value::<T>(value).unwrap_err().to_string()
}

fn node(id: u32) -> Node {
    let setup = Setup { seeds: vec![0], random_seed: id.into(), ..Setup::new(id, id) };
    Gossip::new(Config::default(), setup, Duration::ZERO).unwrap()
}

#[test]
fn a_cluster_converges_on_serialised_messages() {
    let mut nodes = [0, 1, 2].map(node);
    for key in 0..8 {
        nodes[1].set(key.to_string(), [key; 500]).unwrap();
    }
    let mut effects = Vec::new();
    for now in (0..50).map(|tick| Duration::from_millis(100 * tick)) {
        nodes.iter_mut().for_each(|node| node.handle_timeout(now, &mut effects));
        while let Some(effect) = effects.pop() {
            if let Effect::Send { to, message } = effect {
                nodes[to as usize].handle(now, Input::Message(round_trip(&message)), &mut effects);
            }
        }
    }
    for node in &nodes {
        assert_eq!(node.members().filter(|member| member.state() == State::Up).count(), 3);
        assert_eq!(node.member(&1).unwrap().metadata().count(), 8);
    }
}

#[test]
fn a_message_is_its_wire_encoding_and_is_validated() {
    let mut effects = Vec::new();
    node(1).handle(Duration::ZERO, Input::Contact(0), &mut effects);
    let Some(Effect::Send { message, .. }) = effects.pop() else { panic!("nothing was sent") };
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    assert_eq!(to_json(&message), json!(bytes));
    for len in 0..bytes.len() {
        let error = refusal::<Message<u32, u32>>(json!(bytes[..len]));
        assert_eq!(error, "invalid gossip message: unexpected end of input");
    }
}

#[test]
fn a_config_has_defaults_and_is_validated() {
    round_trip(&Config {
        round_interval: Duration::from_millis(50),
        fan_out: 5,
        watchers: 6,
        phi: 7.5,
        witnesses: 1,
        lifeguard: false,
        retell: 3,
        ..Config::default()
    });
    let config: Config = from_value(json!({"fan_out": 4})).unwrap();
    assert_eq!(config, Config { fan_out: 4, ..Config::default() });
    assert_eq!(refusal::<Config>(json!({"fan_out": 0})), "the fan-out must be at least 1");
    assert!(refusal::<Config>(json!({"fanout": 4})).starts_with("unknown field `fanout`"));
}

#[test]
fn a_cluster_tag_is_text_if_possible_and_has_at_most_16_bytes() {
    let tag = |bytes: &[u8]| round_trip(&ClusterTag::new(bytes).unwrap());
    assert_eq!(to_json(tag(b"")), json!(""));
    assert_eq!(to_json(tag(b"sixteen-bytes-ok")), json!("sixteen-bytes-ok"));
    assert_eq!(to_json(tag(&[255, 0])), json!([255, 0]));
    assert!(refusal::<ClusterTag>(json!("seventeen-bytes-x")).contains("at most 16 bytes"));
}

#[test]
fn what_a_caller_persists_has_a_stable_form() {
    let setup = Setup { seeds: vec![3], known: vec![(4, 5)], ..Setup::new(1_u32, 2_u32) };
    let expected = json!({
        "id": 1, "address": 2, "incarnation": 1, "seeds": [3], "known": [[4, 5]], "random_seed": 0
    });
    assert_eq!(to_json(round_trip(&setup)), expected);
    for state in [State::Up, State::Suspect, State::Unreachable, State::Down, State::Left] {
        assert_eq!(to_json(round_trip(&state)), json!(state.to_string()));
    }
}

#[test]
fn members_and_events_are_readable() {
    let mut node = node(1);
    node.set("rack", *b"r1").unwrap();
    node.set("hash", [255, 0]).unwrap();
    let member = node.member(&1).unwrap();
    let metadata = json!({"hash": [255, 0], "rack": "r1"});
    let expected = json!({
        "id": 1, "address": 1, "state": "up", "incarnation": 1, "heartbeat": 0, "metadata": metadata
    });
    assert_eq!(to_json(member), expected);

    let events = [
        Event::StateChanged { id: 1, from: State::Up, to: State::Down },
        Event::MetaChanged { id: 1, keys: vec!["rack".into()] },
        Event::Superseded { incarnation: Incarnation(1), record: Some(member.record().clone()) },
    ];
    let record = json!({"address": 1, "incarnation": 1, "version": 3, "metadata": metadata});
    let expected = json!([
        {"state_changed": {"id": 1, "from": "up", "to": "down"}},
        {"meta_changed": {"id": 1, "keys": ["rack"]}},
        {"superseded": {"incarnation": 1, "record": record}},
    ]);
    assert_eq!(to_json(events), expected);
}
