use proptest::prelude::*;

use super::*;

fn key(name: &'static str) -> Key {
    (0, Bytes::from_static(name.as_bytes()))
}

fn blind(name: &'static str) -> Access {
    Access::Concurrent(key(name))
}

fn barrier(name: &'static str) -> Access {
    Access::Barrier(key(name))
}

/// A pipeline whose commands are their own positions.
fn pipeline(accesses: impl IntoIterator<Item = Access>) -> Pipeline<usize> {
    let mut pipeline = Pipeline::default();
    for (position, access) in accesses.into_iter().enumerate() {
        pipeline.push(access, position, 1);
    }
    pipeline
}

fn finish(pipeline: &mut Pipeline<usize>, batch: &Batch<usize>) {
    pipeline.finish(batch.id, batch.commands.iter().copied().map(Reply::count).collect());
}

/// Starts all that may run and finishes it, until nothing is left. Returns each round's batches.
fn rounds(mut pipeline: Pipeline<usize>) -> Vec<Vec<Vec<usize>>> {
    let mut rounds = Vec::new();
    loop {
        let batches: Vec<_> = std::iter::from_fn(|| pipeline.start()).collect();
        if batches.is_empty() {
            return rounds;
        }
        for batch in &batches {
            finish(&mut pipeline, batch);
        }
        rounds.push(batches.into_iter().map(|batch| batch.commands).collect());
    }
}

#[test]
fn blind_commands_run_concurrently_and_are_merged_by_key() {
    let pipeline = pipeline([blind("a"), blind("b"), blind("a"), blind("c")]);
    assert_eq!(rounds(pipeline), [[vec![0, 2], vec![1], vec![3]]]);
}

#[test]
fn the_same_name_in_another_database_is_another_key() {
    let other = Access::Barrier((1, key("a").1));
    assert_eq!(rounds(pipeline([blind("a"), other])), [[[0]], [[1]]]);
}

#[test]
fn a_sequence_has_longer_batches_that_run_one_after_another() {
    let sequence = vec![Access::Sequence(key("group")); MAX_SEQUENCE_COMMANDS + 1];
    let first = Vec::from_iter(0..MAX_SEQUENCE_COMMANDS);
    assert_eq!(rounds(pipeline(sequence)), [[first], [vec![MAX_SEQUENCE_COMMANDS]]]);
}

#[test]
fn nothing_crosses_a_barrier() {
    for middle in [barrier("lock"), Access::Alone] {
        let pipeline = pipeline([blind("data"), middle, blind("data")]);
        assert_eq!(rounds(pipeline), [[[0]], [[1]], [[2]]]);
    }
}

#[test]
fn a_write_and_the_expiry_behind_it_share_a_batch() {
    let pipeline = pipeline([blind("x"), blind("a"), barrier("a"), blind("b"), barrier("b")]);
    assert_eq!(rounds(pipeline), [[vec![0]], [vec![1, 2]], [vec![3, 4]]]);
}

/// The rounds of commands that are separated by semicolons, each as the keys of its batches.
fn waves(lines: &'static str) -> Vec<String> {
    let commands: Vec<Vec<Bytes>> =
        lines.split("; ").map(|line| line.split(' ').map(Bytes::from).collect()).collect();
    let access =
        |args: &Vec<Bytes>| Access::of(Command::resolve(args).unwrap(), args, (0, args[1].clone()));
    let key = |batch: &Vec<usize>| char::from(commands[batch[0]][1][0]);
    let rounds = rounds(pipeline(commands.iter().map(access)));
    rounds.iter().map(|round| round.iter().map(key).collect()).collect()
}

#[test]
fn commands_of_one_kind_run_concurrently_and_a_lock_encloses_the_others() {
    for (commands, expected) in [
        ("HSET a f 1; EXPIRE a 9; SADD i a; HSET b f 1; EXPIRE b 9; SADD i b", &["aib"][..]),
        ("SETNX a 1; SET b 1 NX; SETNX c 1; GET d", &["ab", "c", "d"]),
        ("SET l 1 NX; GET a; SET b 1; DEL c; DEL d; DEL l; GET e", &["l", "ab", "cd", "l", "e"]),
        ("DEL a; SADD a 1; DEL b; SADD b 1; DEL c; SADD c 1; DEL l", &["ab", "c", "l"]),
        ("HDEL a f; DEL l; SREM b m", &["a", "l", "b"]),
        ("SET a 1; GET l; EXPIRE l 0", &["a", "l"]),
        ("SET a 1; EXPIRE b 9; EXPIRE c 9; PEXPIRE l 1", &["a", "bc", "l"]),
    ] {
        assert_eq!(waves(commands), expected, "{commands}");
    }
}

#[test]
fn a_batch_that_was_free_to_start_waits_once_a_barrier_joins_it() {
    let mut pipeline = pipeline([blind("data"), blind("lock")]);
    let data = pipeline.start().unwrap();
    pipeline.push(barrier("lock"), 2, 1);
    assert!(pipeline.start().is_none());
    finish(&mut pipeline, &data);
    assert_eq!(rounds(pipeline), [[[1, 2]]]);
}

#[test]
fn a_batch_is_bounded_in_commands_and_bytes() {
    let rounds_of_one_key = rounds(pipeline(vec![blind("a"); 2 * MAX_BATCH_COMMANDS + 1]));
    let sizes: Vec<_> = rounds_of_one_key.iter().map(|round| round.concat().len()).collect();
    assert_eq!(sizes, [MAX_BATCH_COMMANDS, MAX_BATCH_COMMANDS, 1]);

    let mut pipeline = Pipeline::default();
    for (position, bytes) in [MAX_BATCH_BYTES + 1, MAX_BATCH_BYTES - 1, 1, 1].iter().enumerate() {
        pipeline.push(blind("a"), position, *bytes);
    }
    assert_eq!(rounds(pipeline), [[vec![0]], [vec![1, 2]], [vec![3]]]);
}

#[derive(Clone, Debug)]
enum Event {
    Push(Access, usize),
    Start,
    Finish(prop::sample::Index),
    Pop,
}

fn event() -> impl Strategy<Value = Event> {
    let key = || (0..2u8, 0..2u8).prop_map(|(db, name)| (db, Bytes::from(vec![name])));
    let access = prop_oneof![
        8 => key().prop_map(Access::Concurrent),
        3 => key().prop_map(Access::Barrier),
        1 => Just(Access::Alone),
    ];
    let bytes = prop_oneof![4 => Just(1), 1 => Just(MAX_BATCH_BYTES / 2)];
    prop_oneof![
        3 => (access, bytes).prop_map(|(access, bytes)| Event::Push(access, bytes)),
        3 => Just(Event::Start),
        2 => any::<prop::sample::Index>().prop_map(Event::Finish),
        2 => Just(Event::Pop),
    ]
}

/// Checks a pipeline against the rules for single commands, which know nothing of batches.
#[derive(Default)]
struct Model {
    pipeline: Pipeline<usize>,
    accesses: Vec<Access>,
    is_finished: Vec<bool>,
    running: Vec<Batch<usize>>,
    popped: usize,
}

impl Model {
    fn key(&self, command: usize) -> Option<&Key> {
        match &self.accesses[command] {
            Access::Concurrent(key)
            | Access::Barrier(key)
            | Access::Sequence(key)
            | Access::Expiry(key)
            | Access::Conditional(key)
            | Access::Removal(key)
            | Access::Deletion(key) => Some(key),
            Access::Alone => None,
        }
    }

    fn must_precede(&self, earlier: usize, later: usize) -> bool {
        let is_barrier = |it: usize| !matches!(self.accesses[it], Access::Concurrent(_));
        is_barrier(earlier) || is_barrier(later) || self.key(earlier) == self.key(later)
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Push(access, bytes) => {
                self.pipeline.push(access.clone(), self.accesses.len(), bytes);
                self.accesses.push(access);
                self.is_finished.push(false);
            }
            Event::Start => self.start(),
            Event::Finish(_) if self.running.is_empty() => {}
            Event::Finish(index) => self.finish(index.index(self.running.len())),
            Event::Pop => {
                let is_due = self.is_finished.get(self.popped) == Some(&true);
                assert_eq!(self.pipeline.pop_reply(), is_due.then(|| Reply::count(self.popped)));
                self.popped += usize::from(is_due);
            }
        }
        assert_eq!(self.pipeline.len(), self.accesses.len() - self.popped);
        assert_eq!(self.pipeline.running(), self.running.len());
    }

    fn start(&mut self) {
        let batch = self.pipeline.start();
        if self.running.is_empty() {
            let oldest = self.is_finished.iter().position(|is_finished| !is_finished);
            assert_eq!(batch.as_ref().map(|batch| batch.commands[0]), oldest);
        }
        let Some(batch) = batch else { return };
        assert!(batch.commands.is_sorted() && (batch.key.is_some() || batch.commands.len() == 1));
        for &command in &batch.commands {
            assert_eq!(self.key(command), batch.key.as_ref());
            for earlier in (0..command).filter(|earlier| self.must_precede(*earlier, command)) {
                let is_ordered = self.is_finished[earlier] || batch.commands.contains(&earlier);
                assert!(is_ordered, "{command} has overtaken {earlier}");
            }
        }
        self.running.push(batch);
    }

    fn finish(&mut self, index: usize) {
        let batch = self.running.swap_remove(index);
        finish(&mut self.pipeline, &batch);
        for command in batch.commands {
            assert!(!std::mem::replace(&mut self.is_finished[command], true));
        }
    }
}

proptest! {
    #[test]
    fn commands_keep_the_ordering_rules_and_all_are_answered_in_order(
        events in prop::collection::vec(event(), 0..200),
    ) {
        let mut model = Model::default();
        for event in events {
            model.apply(event);
        }
        while !model.pipeline.is_empty() {
            model.apply(Event::Start);
            if !model.running.is_empty() {
                model.finish(0);
            }
            model.apply(Event::Pop);
        }
        let Pipeline { batches, latest, command_bytes, reply_bytes, .. } = model.pipeline;
        prop_assert_eq!((batches.len(), latest.len(), command_bytes, reply_bytes), (0, 0, 0, 0));
    }
}

proptest! {
    /// A connection without memory runs only the batch of the next reply, one command at a time.
    #[test]
    fn suspended_batches_never_block_the_next_reply(
        commands in prop::collection::vec((0..8usize, 0..3u8), 0..30),
    ) {
        let kinds = [Access::Removal, Access::Expiry, Access::Conditional, Access::Concurrent];
        let access = |(kind, name): &(usize, u8)| kinds[3.min(*kind)]((0, vec![*name].into()));
        let mut pipeline = pipeline(commands.iter().map(access));
        for position in 0..commands.len() {
            while let Some(Batch { id, mut commands, .. }) = pipeline.start() {
                let rest = commands.split_off(usize::from(pipeline.next_to_reply() == Some(id)));
                pipeline.suspend(id, commands.into_iter().map(Reply::count).collect(), rest);
            }
            prop_assert_eq!(pipeline.pop_reply(), Some(Reply::count(position)));
        }
    }
}
