//! Generates the dots of new versions. The timestamp is above every version being replaced and not
//! below the wall clock. The actor identifies this process.
//!
//! If the stored version is so far in the future that peers would reject a higher timestamp, its
//! writer's clock was wrong. The new version then takes the very next timestamp and is not marked
//! *fresh*: replicas skip the drift check, as they do for old records, and no clock advances to it.
//! A key with a future timestamp can therefore be overwritten immediately.

use kvorum_cluster::{Mode, Now};
use kvorum_record::{ActorId, Digest, Record};
use kvorum_vclock::{Dot, Error, Hlc, Timestamp};

/// After a larger forward jump of the wall clock, no timestamps are issued until the clock has been
/// checked against the peers. Well below the drift that peers accept.
const MAX_JUMP_MS: i64 = 10_000;

#[derive(Debug)]
pub(crate) struct Clock {
    hlc: Hlc,
    max_drift_ms: u64,
    /// Seed for single-use actor ids, unique to this process.
    seed: u64,
    drawn: u64,
}

/// The timestamp of a new version.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Minted {
    pub(crate) time: Timestamp,
    /// Whether replicas check the timestamp against their own clocks.
    pub(crate) is_fresh: bool,
}

impl Clock {
    pub(crate) fn new(actor: ActorId, max_drift_ms: u64, seed: u64) -> Self {
        let hlc = Hlc::new(Timestamp::MIN, Timestamp::MAX, max_drift_ms);
        Self { hlc, max_drift_ms, seed: actor.0 ^ seed, drawn: 0 }
    }

    /// Advances the clock to a timestamp from another node, unless that is too far ahead.
    pub(crate) fn observe(&mut self, time: Timestamp, unix_ms: u64) -> Result<(), Error> {
        self.hlc.observe(time, unix_ms)
    }

    /// Issues a timestamp higher than `above` and `closed`. `judged` is the wall-clock time at
    /// monotonic time 0, as of the last clock check against the peers.
    ///
    /// # Errors
    /// The reason why no timestamp can be issued now.
    pub(crate) fn mint(
        &mut self,
        now: Now,
        judged: Option<i64>,
        (above, closed): (Timestamp, Timestamp),
        mode: Mode,
    ) -> Result<Minted, String> {
        let jump_ms = judged.map_or(0, |judged| now.wall_at_zero_ms() - judged);
        if jump_ms > MAX_JUMP_MS {
            let seconds = jump_ms as f64 / 1000.0;
            return Err(format!(
                "it just jumped {seconds:.1} s ahead and is being checked against its peers; retry"
            ));
        }
        if self.hlc.last().millis() > now.unix_ms.saturating_add(self.max_drift_ms) {
            // The wall clock was ahead and has been corrected. Reset the HLC, or peers would reject
            // all further timestamps.
            self.hlc = Hlc::new(Timestamp::MIN, Timestamp::MAX, self.max_drift_ms);
        }
        let above = above.max(closed);
        let minted = match (self.hlc.mint_above(above, now.unix_ms), mode) {
            (Err(Error::ClockDrift { .. }), Mode::Lww | Mode::Strong) if above < Timestamp::MAX => {
                return Ok(Minted { time: above.next(), is_fresh: false });
            }
            // Siblings are distinguished by their dots, so there is no need to exceed a future
            // timestamp, unless that time is closed.
            (Err(Error::ClockDrift { .. }), Mode::Causal) => {
                match self.hlc.mint_above(closed, now.unix_ms) {
                    Err(Error::ClockDrift { .. }) => {
                        return Ok(Minted { time: closed.next(), is_fresh: false });
                    }
                    minted => minted,
                }
            }
            (minted, _) => minted,
        };
        minted.map(|time| Minted { time, is_fresh: true }).map_err(|error| error.to_string())
    }

    /// Builds the dot for `time`, normally with `actor`. A record that contains an actor's dot must
    /// cover all of that actor's earlier writes to the key (the prefix rule). The write therefore
    /// gets a single-use actor if `actor` has already used a later timestamp, because its clock was
    /// ahead. So does every write by a non-replica (`actor` is `None`), which does not know its
    /// earlier writes.
    pub(crate) fn name(
        &mut self,
        time: Timestamp,
        stored: Option<&Record>,
        actor: Option<ActorId>,
    ) -> Dot<ActorId> {
        // In `lww` mode, `time` always exceeds the stored timestamp.
        let siblings = stored.filter(|stored| stored.is_causal());
        let written_later =
            |actor: &ActorId| siblings.is_some_and(|stored| stored.context().get(&actor.0) >= time);
        let actor = actor.filter(|actor| !written_later(actor));
        Dot { time, actor: actor.unwrap_or_else(|| self.draw()) }
    }

    /// Generates an actor id that no process has used.
    pub(crate) fn draw(&mut self) -> ActorId {
        self.drawn += 1;
        let parts = [&self.seed.to_be_bytes()[..], &self.drawn.to_be_bytes()[..]];
        let mut word = [0; 8];
        word.copy_from_slice(&Digest::of(parts.into_iter()).0[..8]);
        ActorId(u64::from_be_bytes(word))
    }
}
