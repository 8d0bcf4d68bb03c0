use std::fmt::Debug;

use super::*;
use crate::samples;

fn assert_round_trip<T: From<M>, M: From<T> + Clone + Debug + PartialEq>(message: M) {
    assert_eq!(M::from(T::from(message.clone())), message);
}

#[test]
fn every_field_survives_a_round_trip() {
    assert_round_trip::<Stats, _>(samples::stats());
    assert_round_trip::<Latencies, _>(samples::latencies());
    assert_round_trip::<HotKeys, _>(samples::hot_keys());
    assert_round_trip::<DiskUsage, _>(samples::disk());
    assert_round_trip::<Diagnostics, _>(samples::diagnostics());
    assert_round_trip::<BigKey, _>(samples::big_key());
    assert_round_trip::<ClientConnection, _>(samples::connection());
    assert_round_trip::<SlowCommand, _>(samples::slow_command());
}

#[test]
fn an_empty_string_is_missing_data() {
    let member = Respondent::from(v1::Respondent::default());
    assert_eq!((member.error, member.version, member.http), (None, None, None));
    assert_eq!(ClusterEvent::from(v1::ClusterEvent::default()).subject, None);
}

#[test]
fn a_stream_without_groups_differs_from_one_whose_groups_are_unknown() {
    let empty = v1::BigKey { stream: Some(v1::StreamGroups::default()), ..v1::BigKey::default() };
    assert_eq!(BigKey::from(empty.clone()).groups, Some(Vec::new()));
    assert_round_trip::<BigKey, _>(empty);
    assert_eq!(BigKey::from(v1::BigKey::default()).groups, None);
}
