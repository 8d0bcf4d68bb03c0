use super::*;

const SECOND: &[Change] = &[(1, None), (2, Some(1))];
const THIRD: &[Change] = &[(3, Some(2))];

/// T0 has put key 1 at version 10, and is delivered. T1 and T2 are in flight.
fn started() -> Feed {
    let mut feed = Feed::default();
    feed.begin(&[1], &[]);
    feed.commit(0, 10).unwrap();
    feed.deliver(10, &[(1, Some(0))]).unwrap();
    feed.begin(&[2], &[1, 9]);
    feed.begin(&[3], &[]);
    feed
}

#[test]
fn a_correct_feed_builds_a_copy_of_the_store() {
    let mut feed = started();
    feed.deliver(11, SECOND).unwrap();
    feed.commit(1, 11).unwrap();
    assert_eq!(feed.compare(&[(2, 1)].into()), Ok(()));
    assert_eq!(feed.compare(&[].into()), Err(Anomaly::Diverged(2, Some(1), None)));
    assert_eq!(feed.compare(&[(2, 1), (3, 2)].into()), Err(Anomaly::Diverged(3, None, Some(2))));
}

#[test]
fn deliveries_are_ordered_unique_and_whole() {
    assert_eq!(started().deliver(9, SECOND), Err(Anomaly::Reordered(9, 10)));
    assert_eq!(started().deliver(11, &[(1, Some(0))]), Err(Anomaly::Unexpected(11)));
    assert!(matches!(started().deliver(11, &SECOND[1..]), Err(Anomaly::Torn(1, ..))));

    let mut feed = started();
    feed.commit(1, 20).unwrap();
    let later = feed.begin(&[4], &[]);
    assert_eq!(feed.deliver(15, &[(4, Some(later))]), Err(Anomaly::Reordered(15, 20)));
}

#[test]
fn an_outcome_contradicts_a_delivery_whichever_comes_first() {
    let check = |end: fn(&mut Feed) -> Result<(), Anomaly>, anomaly: Anomaly| {
        let mut feed = started();
        end(&mut feed).unwrap();
        assert_eq!(feed.deliver(12, THIRD), Err(anomaly.clone()));
        let mut feed = started();
        feed.deliver(12, THIRD).unwrap();
        assert_eq!(end(&mut feed), Err(anomaly));
    };
    check(|feed| feed.commit(1, 11), Anomaly::Gap(1, 11));
    check(|feed| feed.commit(2, 11), Anomaly::Gap(2, 11));
    check(|feed| feed.abort(2), Anomaly::Unexpected(12));
}
