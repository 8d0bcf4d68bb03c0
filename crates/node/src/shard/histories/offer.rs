//! Offers the values of an abandoned copy to its journal's leader, which takes them only if it has
//! never had a write. So a node that returns still brings back a keyspace that was lost entirely,
//! and no old ballot enters the new history.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_journal::{Found, Salvage, Salvaged};
use kvorum_record::{NodeId, RowVersion, Status};

use super::{Env, Keeper, RETRY_DELAY};
use crate::shard::context::NoResponse;
use crate::shard::context::journals::Name;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::format::{Abandoned, Phase};
use crate::shard::store::histories::update_copy;
use crate::strong::history::AbandonedRegister;
use crate::strong::journal::{Action, Adoption};
use crate::strong::{KeyCommand, Staging};
use crate::{Body, ClientOperation, ClientRequest, FailureKind, Op, Page, ScanPage};

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Offer {
    op: Op,
    id: u64,
    name: Name,
    /// `None` once the offer is withdrawn.
    salvage: Option<Salvage>,
    /// The position that the copy's entries must reach.
    committed: u64,
    /// Whether no value was left out.
    is_whole: bool,
    /// Whether the leader has taken a step.
    has_begun: bool,
    /// What the leader has yet to confirm.
    step: Option<Adoption>,
    retry_at: Duration,
}

impl Offer {
    pub(super) fn new(copy: &Abandoned) -> Self {
        Self {
            salvage: Some(Salvage::new(copy.slots)),
            committed: copy.stamp.progress().position,
            is_whole: true,
            ..Self::withdrawn(copy.name(), copy.id)
        }
    }

    /// An offer with only its last step.
    pub(super) fn withdrawn(name: Name, id: u64) -> Self {
        Self {
            op: Op::UNNAMED,
            id,
            name,
            salvage: None,
            committed: 0,
            is_whole: false,
            has_begun: false,
            step: None,
            retry_at: Duration::MAX,
        }
    }

    fn withdraw(&mut self) {
        *self = Self { op: self.op, ..Self::withdrawn(self.name, self.id) };
    }

    /// `None` if it has started a read instead.
    fn next_step(&mut self, env: &mut Env<'_>) -> Option<Adoption> {
        let last = Adoption { copy_id: self.id, ..Adoption::default() };
        while let Some(salvage) = &mut self.salvage {
            match salvage.advance() {
                Some(Salvaged::Read(range)) => {
                    let scan = AbandonedRegister::scan(self.id, self.name.0, &range);
                    env.cx.emit(scan.effect(self.op, Duration::MAX));
                    return None;
                }
                // The copy is torn. An export can merge it with others.
                _ if salvage.position() < self.committed => self.withdraw(),
                Some(Salvaged::Pages(staged, pages)) => {
                    return Some(Adoption {
                        staging: Some(Staging { staged, pages, keep_ms: None }),
                        ..last
                    });
                }
                Some(Salvaged::Rows(rows)) => return Some(Adoption { rows, ..last }),
                Some(_) => self.is_whole = false,
                None => break,
            }
        }
        Some(last)
    }

    fn retry_after(&mut self, env: &mut Env<'_>, delay: Duration) {
        self.retry_at = env.cx.now().elapsed + delay;
        env.cx.wake_at(self.retry_at, self.op);
    }

    fn end(&self, env: &mut Env<'_>, phase: Phase) {
        update_copy(env.cx, env.store, self.id, |copy| copy.set_phase(phase));
        env.state.offered.remove(&self.id);
        env.cx.end();
    }
}

fn found_in(Page { rows, more }: Page) -> Result<Found, StoreError> {
    let mut found = Found::default();
    for (key, record) in rows {
        let (name, register) = AbandonedRegister::parse(&key, &record)?;
        found.resume_after = more.then_some(name.clone());
        found.records.extend(register.value.map(|value| (name, value)));
    }
    Ok(found)
}

impl InFlight<Keeper> for Offer {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        let (partition, storage_id) = self.name;
        let Some(keyspace) = env.cx.view().catalog.by_storage_id(storage_id) else {
            return self.end(env, Phase::Kept);
        };
        let keyspace = keyspace.id;
        if env.store.histories.abandoned().get(&self.id).is_none_or(|copy| copy.is_dropped) {
            self.withdraw();
        }
        self.step = self.step.take().or_else(|| self.next_step(env));
        let Some(step) = self.step.clone() else { return };
        let command = KeyCommand::on_partition(storage_id, partition, Action::Adopt(step));
        let request = ClientRequest::new(keyspace, TIMEOUT, ClientOperation::Command(command));
        let message = Body::Forward { op, request: Box::new(request) };
        env.cx.ask(env.cx.me().node, RowVersion::default(), Duration::MAX, message);
        self.retry_after(env, 2 * TIMEOUT);
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        let Ok(found) = page.map(ScanPage::into_page).and_then(found_in) else {
            return self.retry_after(env, RETRY_DELAY);
        };
        if self.salvage.as_mut().is_some_and(|salvage| salvage.complete(found).is_err()) {
            self.withdraw();
        }
        env.cx.restart();
    }

    fn on_response(&mut self, env: &mut Env<'_>, _: NodeId, response: Body) {
        let Body::ForwardReply { response, .. } = response else { return };
        match response.into_outcome() {
            // The last step has no values. It is refused if it is repeated after a lost reply.
            Ok(_) if self.step.as_ref().is_some_and(Adoption::is_last) => {
                let is_adopted = self.has_begun && self.is_whole;
                self.end(env, if is_adopted { Phase::Adopted } else { Phase::Kept });
            }
            Ok(outcome) if outcome.status != Status::Applied => self.end(env, Phase::Kept),
            Ok(_) => {
                self.step = None;
                self.has_begun = true;
                env.cx.restart();
            }
            // Its staged pages have been freed, so it starts again later.
            Err(failure) if failure.kind == FailureKind::Precondition => {
                env.state.offered.remove(&self.id);
                env.cx.end();
            }
            Err(_) => self.retry_after(env, RETRY_DELAY),
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.retry_after(env, RETRY_DELAY);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if self.retry_at <= env.cx.now().elapsed {
            env.cx.restart();
        } else {
            env.cx.wake_at(self.retry_at, self.op);
        }
    }
}
