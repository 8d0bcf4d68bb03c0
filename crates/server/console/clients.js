// The commands that have held a database up, and the connections of all nodes.

import { h } from "./dom.js";
import { UNKNOWN, bytes, decoded, duration, micros, plural, printable, rate } from "./format.js";
import { state } from "./model.js";
import { kvctl } from "./shell.js";
import {
  badge, card, commandCard, empty, heading, hiddenNote, missingNote, table,
} from "./widgets.js";

const SENDER_COLUMNS = [
  { title: "Client", class: "name", cell: ({ name }) => label(name && { text: name }) },
  { title: "Address", cell: addressOf },
  { title: "User", cell: ({ user }) => user || UNKNOWN },
  { title: "Node", cell: ({ node }) => node || UNKNOWN },
];

const SLOW_COLUMNS = [
  ...SENDER_COLUMNS,
  { title: "Command", cell: (slow) => h("span.tag", null, slow.command) },
  { title: "Key", cell: (slow) => label(decoded(slow.key, slow.key_encoding)) },
  { title: "Held up", cell: (slow) => slow.keyspace },
  { title: "Times", class: "number", cell: (slow) => slow.times },
  { title: "Longest", class: "number", cell: (slow) => micros(slow.duration_us) },
  { title: "Last", cell: (slow) => `${duration(state.cluster.now_ms - slow.at)} ago` },
];

const CONNECTION_COLUMNS = [
  ...SENDER_COLUMNS,
  { title: "Port", cell: ({ port }) => h("span.tag", null, port) },
  { title: "Requests/s", class: "number", cell: (row) => rate(row.requests_per_second) },
  { title: "In/s", class: "number", cell: (connection) => bytes(connection.bytes_in_per_second) },
  { title: "Out/s", class: "number", cell: (connection) => bytes(connection.bytes_out_per_second) },
  { title: "Unread", class: "number", cell: (connection) => bytes(connection.unread_bytes) },
  { title: "Waits for", cell: wait },
];

export const clients = { path: "clients", title: "Clients", source: "clients", view };

function view() {
  const { connections, slow_commands: slow, total, silent } = state.clients;
  const order = total > connections.filter(({ closed }) => !closed).length
    ? `the ${connections.length} that are stuck or busiest` : "stuck and busy ones first";
  return [
    heading("Clients", `${plural(total, "connection")} to all nodes`),
    missingNote(silent),
    [...connections, ...slow].some(({ name }) => name === null) && hiddenNote(),
    card("Slow commands", h("span.muted", null, "all others of the database waited for these"),
      slow.length > 0
        ? table("Slow commands", SLOW_COLUMNS, bySender(slow))
        : empty("No slow commands", "No Redis command has held a database up for 10 ms.")),
    card("Connections", h("span.muted", null, order), connections.length > 0
      ? table("Connections", CONNECTION_COLUMNS, connections)
      : empty("No connections", "No client is connected.")),
    commandCard([["The same lists in a terminal", kvctl("clients")]]),
  ];
}

/** A row with closed connections sums up those of one host and user in the last minute. */
function addressOf({ address, closed }) {
  if (!closed) return address || UNKNOWN;
  return [address || "other hosts", h("span.muted", null, ` (${closed} closed)`)];
}

/** One row for each command and connection: its longest run, with the time of its last. */
function bySender(commands) {
  const rows = new Map();
  for (const slow of commands) {
    const sender = `${slow.address} ${slow.name} ${slow.keyspace} ${slow.command}`;
    const row = rows.get(sender) ?? { ...slow, times: 0 };
    const longest = slow.duration_us > row.duration_us ? slow : row;
    rows.set(sender, { ...longest, at: row.at, times: row.times + 1 });
  }
  return [...rows.values()];
}

/** A name that may be hidden or empty. */
function label(name) {
  if (name === null) return h("span.muted", null, "hidden");
  return name === "" || name.text === "" ? UNKNOWN : h("span.key", null, printable(name));
}

function wait({ waits_for: what, command, keyspace, key, key_encoding, waited_ms: waitedMs }) {
  const since = waitedMs !== null && h("span.muted", null, ` ${micros(waitedMs * 1000)}`);
  switch (what) {
    case "nothing": return UNKNOWN;
    case "reader": return badge("warn", "the client to read");
    case "element": return ["an element of ", label(decoded(key, key_encoding)), since];
    case "cluster": return [command ? `${command} on ${keyspace}` : "a reply", since];
    default: return [what, since];
  }
}
