//! Copies of journals that belong to another history, after a majority of replicas has lost data.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::choose_history_request::Choice;
use kvorum_wire::v1::maintenance_client::MaintenanceClient;
use tokio::time::{Instant, timeout};
use tonic::{Response, Status};

use crate::admin::calls::{self, MAX_RESPONSE_BYTES};
use crate::admin::members::route::MemberRoute;
use crate::routing::node::Node;
use crate::transport::channel::Channel;
use crate::{Admin, Error, Unanswered};

/// The result of [`Admin::journal_copies`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct JournalCopies {
    /// By keyspace, partition and node.
    pub copies: Vec<JournalCopy>,
    /// The members that did not respond.
    pub unanswered: Vec<Unanswered>,
}

/// One node's copy of a strong keyspace in one partition, which is disputed or set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalCopy {
    /// `None` unless it is set aside.
    pub id: Option<u64>,
    /// `split`, `torn`, `incomplete`, `diverged`, `foreign`, `abandoned` or `adopted`.
    pub state: String,
    /// The name of the node that has it.
    pub node: String,
    /// The name of its keyspace.
    pub keyspace: String,
    /// Its partition.
    pub partition: u32,
    /// The last entry that is known to be committed.
    pub position: u64,
    /// The number of keys after that entry.
    pub keys: u64,
    /// The size of what is set aside.
    pub bytes: u64,
    /// Its encoded `Stamp`, for `kvorum-journal`.
    pub stamp: Bytes,
    /// The number of its entries' registers, for `kvorum-journal`.
    pub slots: u32,
    address: String,
}

/// The result of [`Admin::read_copy`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyPage {
    /// In the order of the read.
    pub registers: Vec<CopyRegister>,
    /// Whether the range continues after the last one.
    pub more: bool,
}

/// A register of a [`JournalCopy`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyRegister {
    /// Its name.
    pub name: Bytes,
    /// Of two copies that agree, the one with the higher ballot has the later value.
    pub ballot: Vec<u64>,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
}

impl Admin<'_> {
    /// Asks all members for their copies of journals that are disputed or set aside.
    ///
    /// # Errors
    /// As [`Admin::status`]. A member that fails is listed in [`JournalCopies::unanswered`].
    pub async fn journal_copies(self) -> Result<JournalCopies, Error> {
        let wait = self.client.timeout();
        let members = self.status().await?.status.members;
        let ask = |_, member: MemberRoute| async move {
            let (node, mut service) = connect(&member, wait).await?;
            let listed = finish(&node, wait, service.list_copies(v1::ListCopiesRequest {})).await?;
            calls::expect_name(&node, &member.name, &listed.name)?;
            let copies = listed.copies.into_iter().map(|copy| from_wire(copy, &member));
            Ok(copies.collect::<Vec<_>>())
        };
        let (lists, mut unanswered) = self.client.ask_each(members, ask).await?;
        unanswered.retain(|member| member.state != "left");
        let mut copies = lists.concat();
        copies.sort_by_key(|copy| (copy.keyspace.clone(), copy.partition));
        Ok(JournalCopies { copies, unanswered })
    }

    /// Reads the first registers with `start <= name < end` of a copy that is set aside.
    /// `kvorum-bulk` turns them into keys and values.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the copy is not set aside, and those of [`Admin::status`].
    pub async fn read_copy(
        self,
        copy: &JournalCopy,
        start: Bytes,
        end: Option<Bytes>,
        reverse: bool,
    ) -> Result<CopyPage, Error> {
        let wait = self.client.timeout();
        let member = MemberRoute::new(self.client, &copy.node, &copy.address);
        let (node, mut service) = connect(&member, wait).await?;
        let request = v1::ReadCopyRequest { id: copy.id.unwrap_or(0), start, end, reverse };
        let page = finish(&node, wait, service.read_copy(request)).await?;
        let register =
            |v1::CopyRegister { name, ballot, value }| CopyRegister { name, ballot, value };
        Ok(CopyPage {
            registers: page.registers.into_iter().map(register).collect(),
            more: page.more,
        })
    }

    /// Decides the journals whose histories have no majority in favour of this node's copies, and
    /// lets its torn ones skip their missing entries. The members act on that in the background.
    /// Returns those that have not taken it.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn keep_history(
        self,
        node: &str,
        keyspace: Option<&str>,
    ) -> Result<Vec<Unanswered>, Error> {
        let choice = Some(Choice::Keep(node.to_owned()));
        self.choose(v1::ChooseHistoryRequest { choice, keyspace: keyspace.map(str::to_owned) })
            .await
    }

    /// Has a copy deleted in the background, and ends its adoption. Returns the members that have
    /// not taken that.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn drop_copy(self, id: u64) -> Result<Vec<Unanswered>, Error> {
        self.choose(v1::ChooseHistoryRequest { choice: Some(Choice::Drop(id)), keyspace: None })
            .await
    }

    /// Lets the journals go on that are `incomplete`. Fails unless their leaders take that.
    pub(crate) async fn accept_incomplete_journals(self) -> Result<(), Error> {
        let mut copies = self.journal_copies().await?.copies;
        copies.retain(|copy| copy.state == "incomplete");
        if copies.is_empty() {
            return Ok(());
        }
        let choice = Some(Choice::AcceptLoss(true));
        let unanswered = self.choose(v1::ChooseHistoryRequest { choice, keyspace: None }).await?;
        let leads_one = |member: &Unanswered| copies.iter().any(|copy| copy.node == member.name);
        unanswered.into_iter().find(leads_one).map_or(Ok(()), |member| Err(member.error))
    }

    async fn choose(self, request: v1::ChooseHistoryRequest) -> Result<Vec<Unanswered>, Error> {
        let wait = self.client.timeout();
        let members = self.status().await?.status.members;
        let ask = |_, member: MemberRoute| {
            let request = request.clone();
            async move {
                // Connecting and the call each get the whole timeout.
                let (node, mut service) = connect(&member, wait).await?;
                finish(&node, wait, service.choose_history(request)).await
            }
        };
        let (_, unanswered) = self.client.ask_each(members, ask).await?;
        Ok(unanswered)
    }
}

fn from_wire(copy: v1::JournalCopy, member: &MemberRoute) -> JournalCopy {
    JournalCopy {
        id: Some(copy.id).filter(|id| *id != 0),
        state: copy.state,
        node: member.name.clone(),
        keyspace: copy.keyspace,
        partition: copy.partition,
        position: copy.position,
        keys: copy.keys,
        bytes: copy.bytes,
        stamp: copy.stamp,
        slots: copy.slots,
        address: member.address.clone(),
    }
}

async fn connect(
    member: &MemberRoute,
    wait: Duration,
) -> Result<(Arc<Node>, MaintenanceClient<Channel>), Error> {
    let (node, channel) = member.connect(Instant::now() + wait).await?;
    Ok((node, MaintenanceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)))
}

async fn finish<T>(
    node: &Node,
    wait: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    let response = timeout(wait, call).await.map_err(|_| calls::no_response(node, wait))?;
    response.map(Response::into_inner).map_err(|status| calls::refused(node.address(), status))
}
