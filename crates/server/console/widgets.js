// Parts that several pages use. A tone is good, busy, warn, bad, idle or unknown; each has its own
// shape as well as its own colour.

import { announce, h } from "./dom.js";
import { duration, list, moment, percent, plural, zone } from "./format.js";
import { conditionsOf, isOlder, memberNamed, shownSince, toneOf } from "./model.js";
import { kvctl } from "./shell.js";

const CIRCLE = "M8 1.5a6.5 6.5 0 0 1 0 13a6.5 6.5 0 0 1 0-13z";
const ICONS = {
  good: `${CIRCLE}M5.2 8.2l2 2l3.6-4`,
  busy: `${CIRCLE}M5 8h6M8.5 5.5L11 8l-2.5 2.5`,
  warn: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
  bad: "M5.3 1.5h5.4l3.8 3.8v5.4l-3.8 3.8h-5.4l-3.8-3.8v-5.4z" +
    "M6 6l4 4M10 6l-4 4",
  idle: `${CIRCLE}M8 7.5v3.5M8 5v.1`,
  unknown: `${CIRCLE}M6.2 6.3a1.8 1.8 0 1 1 2.6 1.6q-.8.4-.8 1.2M8 11.3v.1`,
};

export function icon(tone) {
  return h("svg.icon", { class: tone, viewBox: "0 0 16 16", "aria-hidden": "true" },
    h("path", { d: ICONS[tone] }));
}

export function badge(tone, text) {
  return h("span.badge", { class: tone }, icon(tone), text);
}

export function stateBadge(member) {
  const tone = toneOf(member.state);
  return badge(tone, tone === "unknown" ? `unknown state: ${member.state}` : member.state);
}

export function conditionBadges(member) {
  return h("div.badges", null, conditionsOf(member).map(([tone, text]) => badge(tone, text)));
}

export function note(tone, ...text) {
  return h("p.note", { class: tone }, icon(tone), h("span", null, text));
}

/** Names the members whose statistics are not included. */
export function missingNote(names) {
  if (!names?.length) return null;
  const reason = (name) => (isOlder(memberNamed(name)) ? "older version" : "no response");
  const explained = names.map((name) => `${name} (${reason(name)})`);
  return note("warn", `These statistics do not include ${list(explained)}.`);
}

export function hiddenNote() {
  return note("idle", "Names need a token that may read their keyspace, or --console data.");
}

export function hiddenKeyspacesNote(number) {
  if (!number) return null;
  const [verb, pronoun] = number === 1 ? ["is", "it"] : ["are", "them"];
  return note("idle",
    `${plural(number, "keyspace")} ${verb} hidden: this user has no right on ${pronoun}.`);
}

/** A sentence that dates the figures of the current page; `null` if it has none. */
export function dataAge() {
  const since = shownSince();
  if (since === undefined) return null;
  const from = `${moment(since, Date.now())} ${zone(since)}`;
  return `The data below is ${duration(Date.now() - since)} old, from ${from}. `;
}

/** The node's messages put names and commands in backticks. A command gets its endpoint here. */
export function withCode(message) {
  const code = (text) => h("code", null, text.startsWith("kvctl ") ? kvctl(text.slice(6)) : text);
  return message.split("`").map((part, index) => (index % 2 ? code(part) : part));
}

export function heading(title, summary, ...controls) {
  return h("div.heading", null,
    h("div", null, h("h1", null, title), h("p.muted", null, summary)),
    controls);
}

export function card(title, aside, ...content) {
  return h("section.card", null, h("div.card-head", null, h("h2", null, title), aside), content);
}

export function empty(title, ...explanation) {
  return h("div.empty", null, h("strong", null, title), h("p.muted", null, explanation));
}

/** A list of `[name, value]`. */
export function facts(pairs) {
  return h("dl.facts", null, pairs.filter(Boolean).map(([name, value]) =>
    h("div", { key: name }, h("dt", null, name), h("dd", null, value))));
}

/** A bar for a share from 0 to 1, with the number beside it. */
export function meter(share, text = percent(share)) {
  if (share == null) return text;
  return h("span.meter", null,
    h("svg", { "aria-hidden": "true" },
      h("rect", { width: `${Math.min(share, 1) * 100}%`, height: "100%" })),
    h("span", null, text));
}

/**
 * A table. A column has a `title`, a function `cell` from a row to its content, and optionally a
 * `class`. Roles are explicit, because narrow windows restyle the rows as blocks.
 */
export function table(label, columns, rows, keyOf) {
  const header = (it) => h("th", { role: "columnheader", scope: "col", class: it.class }, it.title);
  const cell = (row, it) =>
    h("td", { role: "cell", class: it.class, "data-title": it.title }, it.cell(row));
  return h("div.table", null, h("table", { role: "table", "aria-label": label },
    h("thead", null, h("tr", { role: "row" }, columns.map(header))),
    h("tbody", null, rows.map((row) =>
      h("tr", { role: "row", key: keyOf?.(row) }, columns.map((it) => cell(row, it)))))));
}

/** Buttons of which one is pressed. `options` is a list of `[value, text]`. */
export function choice(label, options, chosen, choose) {
  return h("div.choice", { role: "group", "aria-label": label }, options.map(([value, text]) =>
    h("button", { "aria-pressed": String(value === chosen), onclick: () => choose(value) }, text)));
}

/** A labelled drop-down list. `options` is a list of `[value, text]`. */
export function select(label, attributes, options) {
  return h("label.field", null, label, h("select", attributes,
    options.map(([value, text]) => h("option", { key: value, value }, text))));
}

/** A command line with a button that copies it. */
export function command(purpose, line) {
  if (line === null) return null;
  return h("div.command", null,
    purpose && h("span.muted", null, purpose),
    h("div", null,
      h("code", null, line.split(/( +)/).map((it) => (it.trim() ? h("span", null, it) : it))),
      h("button.quiet", { type: "button", "aria-label": `Copy ${line}`, onclick: copy },
        h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": "true" },
          h("path", { d: "M5.5 5.5h8v8h-8zM10.5 3v-.5h-8v8h.5" })))));
}

/** A card of `[purpose, line]`. */
export function commandCard(commands) {
  return card("Commands", h("span.muted", null, "To run in a terminal"),
    h("div.commands", null, commands.filter(Boolean).map((it) => command(...it))));
}

async function copy({ currentTarget: button }) {
  const code = button.previousElementSibling;
  let isCopied = true;
  try {
    await navigator.clipboard.writeText(code.textContent);
  } catch {
    // Browsers offer the clipboard API only over HTTPS and on localhost.
    getSelection().selectAllChildren(code);
    isCopied = document.execCommand("copy");
  }
  button.dataset.result = isCopied ? "Copied" : "Press Ctrl-C";
  announce(button.dataset.result);
  setTimeout(() => delete button.dataset.result, 1500);
}
