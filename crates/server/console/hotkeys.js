// The keys that receive a large share of the requests.

import { h } from "./dom.js";
import { UNKNOWN, bytes, decoded, duration, printable, rate } from "./format.js";
import { keyLink, state } from "./model.js";
import { kvctl } from "./shell.js";
import { commandCard, empty, heading, meter, missingNote, note, table } from "./widgets.js";

const COLUMNS = [
  { title: "Key", class: "name", cell: name },
  { title: "Keyspace", cell: (it) => it.keyspace },
  { title: "Operation", cell: (it) => h("span.tag", null, it.access) },
  { title: "Share", cell: (it) => meter(it.share) },
  {
    title: "Requests/s",
    class: "number",
    cell: (it) => [rate(it.per_second), h("span.muted", null, ` ± ${rate(it.error_per_second)}`)],
  },
  { title: "Bytes/s", class: "number", cell: (it) => bytes(it.bytes_per_second) },
  { title: "Partition", class: "number", cell: (it) => it.partition ?? UNKNOWN },
  { title: "Replicas", cell: (it) => it.replicas.join(", ") || UNKNOWN },
];

export const hotKeys = { path: "hotkeys", title: "Hot keys", source: "hotkeys", view };

function view() {
  const { keys, silent, window_ms: windowMs } = state.hotkeys;
  const identity = (it) => `${it.keyspace} ${it.access} ${it.key_encoding} ${it.key}`;
  return [
    heading("Hot keys",
      `Estimated from a sample of all keys in requests${windowMs ? `, over ${duration(windowMs)}` : ""}`),
    missingNote(silent),
    keys.some((it) => it.key === null) &&
      note("idle", "Key names need a token that may read the keyspace, or --console data."),
    h("section.card", null, keys.length > 0
      ? table("Hot keys", COLUMNS, keys, identity)
      : empty("No hot keys", "No single key receives a notable share of the requests.")),
    commandCard([["The same list in a terminal", kvctl("hotkeys")]]),
  ];
}

function name({ keyspace, key: encoded, key_encoding: encoding, truncated }) {
  const key = decoded(encoded, encoding);
  if (key === null) return h("span.muted", null, "hidden");
  if (truncated) return h("span.key", null, `${printable(key)}…`);
  return h("a.key", { href: keyLink(keyspace, key) }, printable(key));
}
