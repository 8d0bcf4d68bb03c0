// A stored value: as text, as a hex dump or as a collection, with a download of the whole.

import { getBlob } from "./api.js";
import { h } from "./dom.js";
import { bytes, bytesOf, count, dateTime, decoded, plural, printable, toHex } from "./format.js";
import { update } from "./model.js";
import { choice, note, table } from "./widgets.js";

const FORMS = [["text", "Text"], ["hex", "Hex"]];

/** The columns for the consumer groups of a stream. */
export const GROUP_COLUMNS = [
  {
    title: "Group",
    cell: (group) => h("span.key", null, printable(decoded(group.name, group.name_encoding))),
  },
  { title: "Consumers", class: "number", cell: (group) => count(group.consumers) },
  { title: "Pending", class: "number", cell: (group) => count(group.pending) },
  { title: "Lag", class: "number", cell: (group) => count(group.lag) },
];

/** Shows the sibling at `index` of a lookup. */
export function valueView(lookup, entry, index) {
  const { type, value, collection, expires_at_ms: expiresAt, too_large: tooLarge } = entry;
  const form = value.text == null ? "hex" : lookup.forms[index] ?? "text";
  const chooseForm = (chosen) => {
    lookup.forms[index] = chosen;
    update();
  };
  const about = [
    collection && plural(collection.count, "element"),
    `${tooLarge ? "about " : ""}${bytes(value.bytes)}`,
    !collection && value.text == null && "binary",
    expiresAt != null && `expires ${dateTime(expiresAt)}`,
  ];
  return h("div.value", null,
    h("div.row", null,
      h("span.tag", null, type),
      h("span.muted.grow", null, about.filter(Boolean).join(" · ")),
      !collection && value.text != null && choice("Show as", FORMS, form, chooseForm),
      !tooLarge && h("button.download", { onclick: () => download(lookup, entry) }, "Download")),
    lookup.data.groups?.length > 0 && table("Consumer groups", GROUP_COLUMNS, lookup.data.groups),
    collection ? elements(type, collection) : plain(value, form),
    tooLarge && note("idle", "This value is too large to download here. An export includes it."));
}

function plain(value, form) {
  const data = bytesOf(value);
  return [
    h("pre", { class: form, tabindex: 0, role: "region", "aria-label": "Value" },
      form === "hex" ? hexDump(data) : value.text),
    value.cut && note("idle",
      `Showing the first ${bytes(data.length)} of ${bytes(value.bytes)}.`),
  ];
}

function hexDump(data) {
  const width = innerWidth >= 760 ? 16 : 8;
  const lines = [];
  for (let offset = 0; offset < data.length; offset += width) {
    const part = data.subarray(offset, offset + width);
    const text = String.fromCharCode(...part).replace(/[^ -~]/g, ".");
    const position = offset.toString(16).padStart(4, "0");
    lines.push(`${position}  ${toHex(part, " ").padEnd(width * 3)} ${text}`);
  }
  return lines.join("\n");
}

function elements(type, { items, cut, count: total }) {
  const short = (blob) => blob && h("span.key", null, printable(blob), blob.cut && "…");
  const fields = (entry) => [
    h("dl.entry", null, entry.fields.map(({ name, value }) =>
      [h("dt", null, short(name)), h("dd", null, short(value))])),
    entry.field_count > entry.fields.length &&
      h("span.muted", null, `and ${plural(entry.field_count - entry.fields.length, "more field")}`),
  ];
  const columns = [
    type === "list" && { title: "Index", class: "index", cell: (it) => items.indexOf(it) },
    items.some((it) => it.name) &&
      { title: type === "stream" ? "ID" : "Field", class: "element", cell: (it) => short(it.name) },
    type === "stream" ? { title: "Fields", class: "fields", cell: fields }
      : { title: "Value", cell: (it) => short(it.value) },
    items.some((it) => it.score != null) &&
      { title: "Score", class: "number", cell: (it) => it.score },
  ];
  return [
    table("Elements", columns.filter(Boolean), items),
    cut && note("idle", `Showing the first ${count(items.length)} of ${count(total)} elements.`),
  ];
}

/**
 * A plain link could not send the token, so the value is fetched first. The digest makes
 * the node refuse if the value is no longer the one on the page.
 */
async function download(lookup, { digest, collection }) {
  try {
    const blob = await getBlob("value", { ...lookup.query, digest });
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([blob], { type: "application/octet-stream" }));
    const name = printable(lookup.data.key).replace(/[^\p{L}\p{M}\p{N}_-]+/gu, "_");
    link.download = `${[...name].slice(0, 60).join("")}.${collection ? "json" : "bin"}`;
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60000);
    lookup.downloadError = null;
  } catch (error) {
    lookup.downloadError = error;
  }
  update();
}
