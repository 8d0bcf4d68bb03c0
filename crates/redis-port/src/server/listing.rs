//! Describes a connection, for `CLIENT LIST` and for the node's own list of clients.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use kvorum_frontend::{Activity, Wait, lock};
use kvorum_redis_leader::Database;

use super::registry::{Buffers, Peer, State};
use super::{Server, protocol_version};

pub(super) fn activity(server: &Server, peer: &Peer) -> Activity {
    let State { buffers, database, .. } = *peer.state();
    let awaited_key = lock(&server.shared.waiters).awaited_key(peer.id);
    let waits_for = match awaited_key {
        Some(key) => Wait::Element(key),
        None if buffers.awaits_memory => Wait::Memory,
        None if buffers.waiting_since.is_some() => Wait::Cluster,
        None if peer.is_subscriber() => Wait::Messages,
        None => Wait::Nothing,
    };
    Activity {
        keyspace: Some(Database::new(database).keyspace()),
        command: peer.last_command(),
        unread_bytes: buffers.reply_bytes + peer.message_bytes(),
        waits_for,
        waited: buffers.waiting_since.map(|since| since.elapsed()),
    }
}

/// Appends a line of `CLIENT LIST`. Some libraries reject a field that Redis 7.2 does not have.
/// There are no fixed buffers, so `qbuf-free` and `obl` are 0.
pub(super) fn describe(server: &Server, peer: &Peer, out: &mut String) {
    let now = server.host.elapsed().as_secs();
    let age = now.saturating_sub(peer.connected_at);
    let idle = now.saturating_sub(peer.active_at.load(Ordering::Relaxed));
    let address = peer.address();
    let user = peer.shown_user();
    let name = peer.remote.labels().name.clone();
    let redirect = peer.redirect();
    let protocol = protocol_version(peer.protocol());

    let State { buffers, database, subscriptions: [sub, psub, ssub], .. } = *peer.state();
    let Buffers { input_bytes, command_bytes, transaction_bytes, output_chunks, .. } = buffers;
    let queued = buffers.queued_commands.map_or(-1, usize::cast_signed);
    let output_bytes = buffers.reply_bytes + peer.message_bytes();
    let total_bytes = input_bytes + command_bytes + transaction_bytes + output_bytes;
    let events = if output_chunks > 0 { "rw" } else { "r" };

    let is_blocked = lock(&server.shared.waiters).awaited_key(peer.id).is_some();
    let mut flags = String::new();
    for (flag, is_set) in
        [('P', peer.is_subscriber()), ('x', queued >= 0), ('b', is_blocked), ('t', redirect >= 0)]
    {
        if is_set {
            flags.push(flag);
        }
    }
    if flags.is_empty() {
        flags.push('N');
    }

    let State { library, library_version, .. } = &*peer.state();
    writeln!(
        out,
        "id={} addr={address} laddr={} fd=-1 name={name} age={age} idle={idle} flags={flags} \
         db={database} sub={sub} psub={psub} ssub={ssub} multi={queued} qbuf={input_bytes} \
         qbuf-free=0 argv-mem={command_bytes} multi-mem={transaction_bytes} obl=0 \
         oll={output_chunks} omem={output_bytes} tot-mem={total_bytes} events={events} cmd={} \
         user={user} redir={redirect} resp={protocol} lib-name={library} lib-ver={library_version}",
        peer.id,
        server.shared.usage.address(),
        peer.last_command().unwrap_or("NULL"),
    )
    .expect("writing to a string cannot fail");
}
