//! What a client does with a response: it checks the result, retries, or gives up.

use kvorum_history::model::versioned::Command;
use kvorum_node::request::Scan;
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{ClientRef, ClientResponse, FailureKind};

use super::{Anchoring, Query, Session, StrongClients};
use crate::environment::Environment;
use crate::strong::messages::Post;
use crate::strong::violation::StrongViolationKind;

impl StrongClients {
    /// Handles a response, or the end of the wait for one.
    pub(super) fn on_response(
        &mut self,
        to: ClientRef,
        response: Option<ClientResponse>,
        env: &mut Environment,
    ) {
        let session = to.session as usize;
        let Session { requests, pending, .. } = &mut self.sessions[session];
        let Some(mut pending) = pending.take_if(|_| *requests == to.request) else { return };
        let is_lost = self.habits.has_slow_pairs
            && session < self.looping
            && matches!(pending.query, Query::Meeting(_))
            && self.random.permille(super::LOST_REPLIES);
        let response = response.filter(|_| !is_lost);
        let renewal = pending.anchor.and(response.as_ref()).and_then(ClientAnchor::renewal);
        if let Some(version) = renewal.filter(|_| !pending.is_in_doubt) {
            pending.anchoring = match pending.anchoring {
                Anchoring::Offered => Anchoring::Renewed(version),
                _ => Anchoring::None,
            };
            return self.send(session, pending, env);
        }
        // A leader that meets a splice without its page replays its entries, and usually recovers.
        if self.habits.uses_redis
            && let Some(ClientResponse::Failed(failure)) = &response
            && failure.to_string().contains("journal is corrupt")
        {
            let account = format!("at {:?}, {failure}", env.now);
            self.history.report(StrongViolationKind::WrongRows, 0, account);
        }
        let is_rejected = match (response, &pending.query) {
            _ if renewal.is_some() => true,
            (None, _) => false,
            (Some(ClientResponse::Failed(failure)), _) => matches!(
                failure.kind,
                FailureKind::Invalid
                    | FailureKind::Precondition
                    | FailureKind::Rejected
                    | FailureKind::Overloaded
            ),
            (Some(response), Query::One(task)) => {
                self.record_result(session, &pending, task, response, env);
                return self.finish(session, true, env);
            }
            (Some(response), Query::Bank(request)) => {
                let bank = self.bank.as_mut().expect("it has drawn the request");
                let verdict = bank.record(request, pending.invoked, response, env);
                self.judge(verdict.map_err(|why| format!("at {:?}, {why}", env.now)));
                return self.finish(session, true, env);
            }
            (Some(response), Query::Publish(_)) => {
                let updated = response.into_updated().expect("it has not failed");
                env.messages.observe(Post::decode(&updated.output));
                return self.finish(session, true, env);
            }
            (Some(response), Query::Redis(request)) => {
                let output = response.into_updated().expect("it has not failed").output;
                match self.redis.record(request, output, &mut env.coverage) {
                    Ok(Some(next)) => {
                        let query = Query::Redis(next);
                        return self.begin(session, pending.host, query, pending.timeout, env);
                    }
                    Ok(None) => {}
                    Err(why) => self.judge(Err(format!("at {:?}, {why}", env.now))),
                }
                return self.finish(session, true, env);
            }
            (Some(response), Query::Meeting(meeting)) => {
                let output = response.into_updated().expect("it has not failed").output;
                let verdict = self.tallies.record(*meeting, output, pending.invoked, env.now);
                self.judge(verdict.map_err(|why| format!("at {:?}, {why}", env.now)));
                return self.finish(session, true, env);
            }
            (Some(response), Query::Unchecked(_)) => {
                let rows = response.into_transacted().ok().map(|transacted| transacted.rows);
                let found = rows.map(|rows| rows.into_iter().flatten().count());
                self.found_rows.extend(found.map(|found| (session, found)));
                return self.finish(session, found.is_some(), env);
            }
            (Some(response), Query::Fill(partition)) => {
                let fill = response.into_fill().expect("it has not failed");
                self.shares.fills.insert(*partition, fill);
                return self.finish(session, fill.is_complete, env);
            }
            (Some(response), Query::Report(journal, _)) => {
                self.reports.insert(*journal, response.into_answer().expect("it has not failed"));
                return self.finish(session, true, env);
            }
            (Some(response), Query::Measure(..)) => {
                self.sizes.insert(session, response.into_answer().expect("it has not failed"));
                return self.finish(session, true, env);
            }
            (Some(response), Query::Cut(..)) => {
                return self.finish(session, response.into_cut().is_ok(), env);
            }
            (Some(response), Query::Count(_, partition)) => {
                let counts = response.into_counts().expect("it has not failed");
                self.counts.insert(*partition, counts.keys);
                return self.finish(session, true, env);
            }
            (Some(response), Query::Edit(_) | Query::Visit(_) | Query::Access(_)) => {
                let output = response.into_updated().expect("it has not failed").output;
                if !output.is_empty() {
                    let account = format!("at {:?}, {}", env.now, String::from_utf8_lossy(&output));
                    self.history.report(StrongViolationKind::WrongRows, 0, account);
                }
                return self.finish(session, true, env);
            }
            (Some(response), Query::Page(scan, placement)) => {
                let after = self.record_page(session, &pending, scan, *placement, response, env);
                if after.is_none() || session < self.looping {
                    return self.finish(session, true, env);
                }
                let query = Query::Page(Scan { after, ..scan.clone() }, *placement);
                return self.begin(session, pending.host, query, pending.timeout, env);
            }
        };
        let update = match &pending.query {
            Query::One(task) if task.command != Command::Read => Some(task),
            _ => None,
        };
        let transfer = match &pending.query {
            Query::Bank(request) => request.transfer,
            _ => None,
        };
        pending.is_in_doubt |=
            (update.is_some() || pending.query.is_writing_transaction()) && !is_rejected;
        if pending.is_in_doubt && pending.retries > 0 {
            pending.retries -= 1;
            env.stats.asked_again += 1;
        } else if !pending.is_in_doubt && pending.redirects > 0 {
            pending.redirects -= 1;
            env.stats.retried += 1;
        } else if let Query::Redis(request) = &pending.query {
            let verdict = if pending.is_in_doubt { Ok(()) } else { self.redis.reject(request) };
            self.judge(verdict);
            return self.finish(session, false, env);
        } else if let Some((transfer, bank)) = transfer.zip(self.bank.as_mut()) {
            let verdict = if pending.is_in_doubt { Ok(()) } else { bank.ledger.reject(transfer) };
            self.judge(verdict);
            return self.finish(session, false, env);
        } else {
            match update {
                Some(task) if pending.is_in_doubt => {
                    env.stats.indeterminate += 1;
                    self.record_update(session, &pending, task, None);
                }
                Some(_) => env.stats.rejected += 1,
                None => env.stats.failed_reads += 1,
            }
            return self.finish(session, false, env);
        }
        pending.host = self.random.index(self.hosts);
        self.send(session, pending, env);
    }
}
