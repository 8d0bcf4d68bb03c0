// The overview's answers to "is my data safe?". The node judges, as for `kvctl health`.

import { h } from "./dom.js";
import { count, list } from "./format.js";
import { problemsOf, state } from "./model.js";
import { icon, meter, withCode } from "./widgets.js";

const TONES = { safe: "good", at_risk: "warn", failing: "bad" };

export function safetyAnswers({ safety, members }) {
  if (!safety) return null;
  const finding = (topic, title, { severity, summary, detail }) =>
    answer(topic, title, TONES[severity] ?? "unknown",
      summary[0].toUpperCase() + summary.slice(1), h("p", null, withCode(detail)));
  return h("dl.safety", { "aria-label": "Is the data safe?" },
    finding("requests", "Now", safety.requests),
    finding("copies", "Fewest copies of a key", safety.copies),
    finding("next", "The next failure", safety.next_failure),
    catchingUp(members));
}

function catchingUp(members) {
  const behind = problemsOf("behind");
  const recovering = problemsOf("recovering")
    .flatMap(({ node }) => members.filter((it) => it.name === node && it.recovering));
  const names = [...behind.map((it) => it.node), ...recovering.map((it) => it.name)];
  if (names.length === 0) {
    return answer("behind", "Catching up", "good", "No node",
      h("p", null, "No running node is known to lack writes."));
  }
  return answer("behind", "Catching up", "warn",
    `${list(names)} ${names.length === 1 ? "is" : "are"} catching up`,
    behind.map(({ message }) => h("p", null, `${message}.`)),
    recovering.map(({ name, recovering: { done, total } }) => total === 0
      ? h("p", null, `${name} is about to resync.`)
      : meter(done / total, `${name}: ${count(done)} of ${count(total)} partitions`)));
}

function answer(topic, title, tone, summary, ...details) {
  return h("div", { key: topic, "data-topic": topic },
    h("dt", null, title),
    h("dd", null,
      h("strong", null, icon(state.failure ? "unknown" : tone), summary),
      h("div.muted", null, details)));
}
