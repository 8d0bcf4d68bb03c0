// One key: its value, its replicas and a trace. The key is read when asked for, and never polled.

import { getJson } from "./api.js";
import { h } from "./dom.js";
import { printable, zonedClock } from "./format.js";
import { listingCard } from "./listing.js";
import { showLogin } from "./login.js";
import { state, update } from "./model.js";
import { replicasCard, traceCard } from "./replicas.js";
import { kvctl } from "./shell.js";
import { valueView } from "./value.js";
import { card, commandCard, empty, heading, note, select } from "./widgets.js";

export const key = { path: "key", title: "Key", isAboutData: true, view, onRoute };

function view() {
  const title = heading("Key", "Look up a value, and see what each replica stores");
  if (state.who.readable.length === 0) return [title, h("section.card", null, noAccess())];
  const query = askedFor();
  if (query && !state.lookup) state.lookup = startLookup(query);
  return [
    title,
    h("div.split.lookup", null,
      h("div.stack", null, form(query), state.lookup && result(state.lookup)),
      listingCard(() => document.getElementById("keyspace").value)),
  ];
}

function noAccess() {
  const { has_users: hasUsers, auth, user } = state.who;
  if (auth !== "none") return empty("Keys are hidden", `The user ${user} may read no keyspace.`);
  return empty("Keys are hidden",
    "This port shows keys and values only to a user who may read them. ",
    hasUsers ? h("button", { onclick: showLogin }, "Log in") : [
      "Create one with ", h("code", null, kvctl("user create NAME --read default")),
      ", or start the node with ", h("code", null, "--console data"), ".",
    ]);
}

function keyspace() {
  const { readable } = state.who;
  return state.query.get("keyspace") ?? (readable.includes("default") ? "default" : readable[0]);
}

/** The key in the page's address, as a query for the API; `null` if there is none. */
function askedFor() {
  const name = ["key_hex", "key"].find((it) => state.query.has(it));
  return name ? { keyspace: keyspace(), [name]: state.query.get(name) } : null;
}

function startLookup(query) {
  const lookup = { query, data: null, error: null, trace: null, forms: [], downloadError: null };
  find(query)
    .catch((error) => ({ error }))
    .then((outcome) => {
      Object.assign(lookup, outcome);
      update();
    });
  return lookup;
}

/** A binary key is shown as 0xfffe, which can also be the text of a key. The text comes first. */
async function find(query) {
  const data = await getJson("key", query);
  const [, hex] = query.key?.match(/^0x((?:[0-9a-f]{2})+)$/i) ?? [];
  if (hex === undefined || data.read.found !== false) return { data };
  const binaryQuery = { keyspace: query.keyspace, key_hex: hex };
  const binary = await getJson("key", binaryQuery);
  return binary.read.found ? { data: binary, query: binaryQuery } : { data };
}

/** Discards edits of the form that were not submitted, so that it names what the page shows. */
function onRoute() {
  const fields = document.getElementById("keyspace")?.form.elements;
  if (!fields) return;
  const query = askedFor();
  fields.keyspace.value = keyspace();
  fields.key.value = query?.key ?? query?.key_hex ?? "";
  fields.hex.checked = query?.key_hex !== undefined;
}

function form(query) {
  const names = [...new Set([...state.who.readable, keyspace()])].sort();
  return h("form.card.row", { onsubmit: submit, autocomplete: "off" },
    select("Keyspace", { id: "keyspace", value: keyspace() }, names.map((it) => [it, it])),
    h("label.field.grow", null, "Key",
      h("input", {
        id: "key",
        value: query?.key ?? query?.key_hex,
        required: true,
        autocomplete: "off",
        spellcheck: "false",
      })),
    h("label.check", null,
      h("input", { id: "hex", type: "checkbox", checked: query?.key_hex !== undefined }), "Hex"),
    h("button.primary", { id: "look-up", type: "submit" }, "Look up"));
}

function submit(event) {
  event.preventDefault();
  const fields = event.target.elements;
  const name = fields.hex.checked ? "key_hex" : "key";
  const typed = fields.hex.checked ? fields.key.value.replace(/^0x|\s/gi, "") : fields.key.value;
  const query = new URLSearchParams({ keyspace: fields.keyspace.value, [name]: typed });
  if (String(query) === String(state.query)) update({ lookup: null });
  else location.hash = `#/key?${query}`;
}

function result(lookup) {
  const { data, error } = lookup;
  if (error) return h("div", { role: "alert" }, note("bad", `Lookup failed: ${error.message}`));
  if (!data) return h("p.muted", { role: "status" }, "Reading…");
  const line = (words, ...more) => kvctl(words, [data.key, ...more], data.keyspace);
  return [
    card(h("span.key", null, printable(data.key)),
      h("span.muted", null, `${data.keyspace} (${data.mode}) · `,
        `read at ${zonedClock(data.now_ms)}`),
      values(lookup, data.read)),
    replicasCard(data.why),
    traceCard(lookup),
    line("get") === null ? note("idle", "This key has a NUL byte, which kvctl cannot be passed.")
      : commandCard([
        data.read.values.some((value) => value.too_large)
          ? ["Read it, in an export of its keyspace", kvctl("export", [], data.keyspace)]
          : ["Read it", line("get")],
        ["Inspect its replicas", line("why")],
        ["Write it", line("put", "VALUE")],
        ["Delete it", line("del")],
      ]),
  ];
}

function values(lookup, read) {
  if (read.error) return note("bad", `The read failed: ${read.error.message}`);
  if (!read.found) return empty("Not found", "The key does not exist, was deleted, or expired.");
  const { sibling_count: siblings, values: shown } = read;
  return [
    siblings > 1 && note("warn", `${siblings} siblings were written concurrently.`,
      shown.length < siblings && ` Showing the first ${shown.length}.`),
    shown.map((entry, index) => valueView(lookup, entry, index)),
    lookup.downloadError && note("bad", `The download failed: ${lookup.downloadError.message}`),
  ];
}
