use super::*;

/// Transactions that have begun, and append to these lists.
fn concurrent(appends: &[&[u64]]) -> Appends {
    let mut history = Appends::default();
    for lists in appends {
        history.begin(lists.iter().copied());
    }
    history
}

/// Adds a read of the lists from 0 on, and checks the history.
fn read(history: &mut Appends, lists: &[&[usize]]) -> Result<(), Anomaly> {
    let id = history.begin([]);
    history.commit(id, (0..).zip(lists.iter().map(|list| list.to_vec())));
    history.check()
}

#[test]
fn a_list_holds_each_applied_append_once_and_in_one_order() {
    let mut history = concurrent(&[&[0], &[0], &[0], &[1]]);
    history.commit(0, []);
    history.abort(1);
    let check = |list: &[usize]| read(&mut history.clone(), &[list]);
    assert_eq!(check(&[]), Err(Anomaly::Lost(0, 0)));
    assert_eq!(check(&[0, 1]), Err(Anomaly::Aborted(0, 1)));
    assert_eq!(check(&[0, 0]), Err(Anomaly::Duplicate(0, 0)));
    assert_eq!(check(&[0, 3]), Err(Anomaly::Invented(0, 3)));
    assert_eq!(check(&[0, 99]), Err(Anomaly::Invented(0, 99)));
    assert_eq!(read(&mut history, &[&[0]]), Ok(()));
    assert_eq!(read(&mut history, &[&[0, 2]]), Ok(()), "an indeterminate append may land late");
    assert!(matches!(read(&mut history, &[&[2, 0]]), Err(Anomaly::Incompatible(0, ..))));
}

#[test]
fn isolation_anomalies_are_cycles() {
    let pair = |appends: &[&[u64]], first: (u64, Vec<usize>), second: (u64, Vec<usize>)| {
        let mut history = concurrent(appends);
        history.commit(0, [first]);
        history.commit(1, [second]);
        history.check()
    };
    for (name, result) in [
        ("dirty write", read(&mut concurrent(&[&[0, 1], &[0, 1]]), &[&[0, 1], &[1, 0]])),
        ("torn transaction", read(&mut concurrent(&[&[0, 1]]), &[&[0], &[]])),
        ("circular information flow", pair(&[&[0], &[1]], (1, vec![1]), (0, vec![0]))),
        ("write skew", pair(&[&[0], &[1]], (1, vec![]), (0, vec![]))),
        ("lost update", pair(&[&[0], &[0]], (0, vec![]), (0, vec![]))),
    ] {
        assert!(matches!(result, Err(Anomaly::Cycle(reasons)) if reasons.len() == 2), "{name}");
    }
    assert_eq!(pair(&[&[0], &[0]], (0, vec![1]), (0, vec![])), Ok(()));
}

#[test]
fn a_stale_read_in_a_long_history_has_a_short_explanation() {
    let mut history = Appends::default();
    for id in 0..50_000 {
        let list = id as u64 / 10;
        history.begin([list]);
        history.commit(id, [(list, (id - id % 10..id).collect())]);
    }
    assert_eq!(history.check(), Ok(()));
    assert_eq!(
        read(&mut history, &[&[]]).unwrap_err().to_string(),
        "lost append: list 0 never shows the acknowledged append of T9"
    );
    let all: Vec<usize> = (0..10).collect();
    assert_eq!(
        read(&mut history, &[&all]).unwrap_err().to_string(),
        "dependency cycle: T50000 read list 0 before T0 appended; T0 was acknowledged before \
         T50000 began"
    );
}
