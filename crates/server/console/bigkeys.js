// The largest and the fastest-growing keys, and the consumer groups of streams.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, decoded, printable, rate, signed } from "./format.js";
import { keyLink, state } from "./model.js";
import { kvctl } from "./shell.js";
import { GROUP_COLUMNS } from "./value.js";
import { card, commandCard, empty, heading, hiddenNote, missingNote, table } from "./widgets.js";

const MAX_GROWING = 10;

const COLUMNS = [
  { title: "Key", class: "name", cell: name },
  { title: "Keyspace", cell: (key) => key.keyspace },
  { title: "Type", cell: (key) => h("span.tag", null, key.value_type) },
  { title: "Length", class: "number", cell: (key) => count(key.length) },
  {
    title: "Elements/s",
    class: "number",
    cell: (key) => (key.length === null ? UNKNOWN : signed(key.elements_per_second, rate)),
  },
  { title: "Size", class: "number", cell: (key) => bytes(key.bytes) },
  { title: "Bytes/s", class: "number", cell: (key) => signed(key.bytes_per_second, bytes) },
];

export const bigKeys = { path: "bigkeys", title: "Big keys", source: "bigkeys", view };

function view() {
  const { keys, silent } = state.bigkeys;
  const growing = keys.filter((key) => key.bytes_per_second > 0)
    .sort((a, b) => b.bytes_per_second - a.bytes_per_second);
  const groups = keys.flatMap((key) => (key.groups ?? []).map((group) => ({ ...key, ...group })));
  return [
    heading("Big keys", "Queues that back up, and other large values · sizes are of one copy"),
    missingNote(silent),
    keys.some((key) => key.key === null) && hiddenNote(),
    growing.length > 0 && card("Fastest-growing", h("span.muted", null, "over the last minute"),
      table("Fastest-growing keys", COLUMNS, growing.slice(0, MAX_GROWING))),
    groups.length > 0 && card("Consumer groups", null,
      table("Consumer groups", [...COLUMNS.slice(0, 2), ...GROUP_COLUMNS], groups)),
    card("Largest", null, keys.length > 0
      ? table("Largest keys", COLUMNS, keys)
      : empty("No big keys", "No key of 1 KiB or more has been written.")),
    commandCard([["The same list in a terminal", kvctl("bigkeys")]]),
  ];
}

function name({ keyspace, key: encoded, key_encoding: encoding }) {
  const key = decoded(encoded, encoding);
  if (key === null) return h("span.muted", null, "hidden");
  return h("a.key", { href: keyLink(keyspace, key) }, printable(key));
}
