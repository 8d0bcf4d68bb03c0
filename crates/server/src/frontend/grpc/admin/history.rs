//! The calls of the `Maintenance` service that concern copies of journals.

use kvorum_cluster::JournalCopy;
use kvorum_journal::Range;
use kvorum_wire::v1;
use kvorum_wire::v1::choose_history_request::Choice;
use prost::Message;
use tonic::Status;

use crate::api::admin::Admin;

pub(super) fn list(admin: &Admin) -> Result<v1::ListCopiesResponse, Status> {
    let copies = admin.journal_copies()?.iter().map(copy_to_wire).collect();
    Ok(v1::ListCopiesResponse { name: admin.node_name(), copies })
}

fn copy_to_wire(copy: &JournalCopy) -> v1::JournalCopy {
    v1::JournalCopy {
        id: copy.id,
        state: copy.state.name().to_owned(),
        keyspace: copy.keyspace.clone(),
        partition: copy.partition.0.into(),
        position: copy.stamp.progress().position,
        keys: copy.stamp.progress().keys,
        bytes: copy.bytes,
        stamp: copy.stamp.encode_to_vec().into(),
        slots: copy.slots,
    }
}

pub(super) async fn read(
    admin: &Admin,
    request: v1::ReadCopyRequest,
) -> Result<v1::ReadCopyResponse, Status> {
    let mut range = Range::default();
    range.start = request.start;
    range.end = request.end;
    range.reverse = request.reverse;
    let page = admin.read_copy(request.id, &range).await?;
    let registers = page.found.into_iter().map(|(name, register)| v1::CopyRegister {
        name,
        ballot: <[u64; 4]>::from(register.ballot).to_vec(),
        value: register.value,
    });
    Ok(v1::ReadCopyResponse { registers: registers.collect(), more: page.more })
}

pub(super) async fn choose(
    admin: &Admin,
    request: v1::ChooseHistoryRequest,
) -> Result<v1::ChooseHistoryResponse, Status> {
    match request.choice {
        Some(Choice::Keep(name)) => admin.keep_history(&name, request.keyspace.as_deref()).await?,
        Some(Choice::Drop(id)) => admin.drop_copy(id).await?,
        Some(Choice::AcceptLoss(true)) => admin.accept_loss().await?,
        Some(Choice::AcceptLoss(false)) | None => {
            let why = "the request has no choice; set keep, drop or accept_loss";
            return Err(Status::invalid_argument(why));
        }
    }
    Ok(v1::ChooseHistoryResponse {})
}
