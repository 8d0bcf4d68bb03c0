use std::string::ToString;
use std::vec::Vec;

use super::*;
use crate::oracle::subsets;
use crate::{Input, Outcome, Read, Write};

const NOW: Duration = Duration::from_secs(7);

#[test]
fn exactly_the_numbers_in_range_are_accepted() {
    let numbers = [0, 1, 2, 3, 63, 64, 65, 256, 257, usize::MAX];
    for n in numbers {
        for (r, w) in numbers.into_iter().flat_map(|r| numbers.map(|w| (r, w))) {
            let valid = n <= 64 && (1..=n).contains(&r) && (1..=n).contains(&w);
            let expected =
                if valid { Ok((n, r, w)) } else { Err(Error::InvalidQuorums { n, r, w }) };
            assert_eq!(Quorums::new(n, r, w).map(|it| (it.n(), it.r(), it.w())), expected);
        }
    }
    assert!(Quorums::new(3, 4, 2).unwrap_err().to_string().contains("N = 3, R = 4, W = 2"));
}

/// Runs a write, a read and a repair against every set of live replicas.
#[test]
fn quorums_overlap_exactly_if_every_successful_read_meets_every_successful_write() {
    for n in 1..=5 {
        for (r, w) in (1..=n).flat_map(|r| (1..=n).map(move |w| (r, w))) {
            let quorums = Quorums::new(n, r, w).unwrap();
            let (mut reads, mut writes, out) = (Vec::new(), Vec::new(), &mut Vec::new());
            for live in subsets(&(0..n).collect::<Vec<_>>()) {
                let mut write = Write::start(NOW, quorums.write_config(NOW), out);
                let mut read = Read::start(NOW, quorums.read_config(NOW), out);
                let none = ReplicaSet::EMPTY;
                let mut repair = quorums.start_repair(NOW, none, none, out);
                for replica in 0..n {
                    let input = match live.contains(&replica) {
                        true => Input::Answer { replica },
                        false => Input::Error { replica },
                    };
                    write.handle(NOW, input, out);
                    read.handle(NOW, input, out);
                    repair.handle(NOW, input, out);
                }
                let [written, read, repaired] = [write.outcome(), read.outcome(), repair.outcome()]
                    .map(|outcome| outcome == Some(Outcome::Reached));
                assert_eq!([written, read, repaired], [w, r, w].map(|need| live.len() >= need));
                writes.extend(written.then(|| live.clone()));
                reads.extend(read.then_some(live));
            }
            let meet = |a: &Vec<usize>, b: &Vec<usize>| a.iter().any(|it| b.contains(it));
            let all_meet = reads.iter().all(|read| writes.iter().all(|write| meet(read, write)));
            assert_eq!(quorums.is_overlapping(), all_meet, "N = {n}, R = {r}, W = {w}");
        }
    }
}

#[test]
fn delays_are_as_documented_and_scale_with_the_timeout() {
    let default = Quorums::new(3, 2, 2).unwrap();
    let longer = default.clone().with_timeout(Duration::from_secs(3));
    for (quorums, scale) in [(&default, 1), (&longer, 3)] {
        let ms = |ms: u64| Duration::from_millis(ms * scale);
        let (write, read) = (quorums.write_config(NOW), quorums.read_config(NOW));
        assert_eq!([write.deadline, read.deadline], [NOW + ms(1000); 2]);
        assert_eq!((write.cover_after, write.settle_after), (ms(50), ms(100)));
        assert_eq!(read.hedge, Some(Hedge { early: ms(10), late: ms(50) }));
    }
    assert_eq!(default.with_timeout(Duration::MAX).read_config(NOW).deadline, Duration::MAX);
}
