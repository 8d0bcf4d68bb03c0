// Line charts over time. All charts share one cursor, which the pointer and the arrow keys move.
// Positions are percentages, so a chart fits its box without being measured.

import { announce, h } from "./dom.js";
import { clock, day, moment, zone } from "./format.js";
import { update } from "./model.js";

/** Distances between the labels of the time axis, in seconds. */
const TICK_STEPS = [30, 120, 600, 900, 3600, 3 * 3600, 6 * 3600];

/** The time under the cursor; `null` if there is no cursor. */
let cursorMs = null;

/**
 * A chart of `history` over the last `rangeMs`. `spec` has a `title`, a `unit`, the `current` value
 * as text, `series` (each a `field` of the points, a `name` and a `class`), the functions `format`
 * for values and `formatAxis`, and `least`, the lowest top of the axis.
 */
export function chart(spec, history, rangeMs) {
  const { step_ms: stepMs, endMs } = history;
  const startMs = endMs - rangeMs;
  const points = history.points.filter((it) => it.at_ms >= startMs && it.at_ms <= endMs);
  const values = points.flatMap((point) => spec.series.map((it) => point[it.field] ?? []).flat());
  const levels = axisLevels(Math.max(spec.least, ...values));
  const x = (ms) => Number((((ms - startMs) / rangeMs) * 100).toFixed(2));
  const y = (value) => Number((100 - (value / levels.at(-1)) * 100).toFixed(2));

  const onpointermove = ({ clientX, currentTarget }) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    moveCursor(startMs + Math.min(Math.max((clientX - left) / width, 0), 1) * rangeMs);
  };
  const onkeydown = (event) => {
    const stride = Math.max(stepMs, rangeMs / 60);
    const from = cursorMs ?? endMs;
    const moves = { ArrowLeft: from - stride, ArrowRight: from + stride };
    const to = { ...moves, Home: startMs, End: points.at(-1)?.at_ms ?? endMs }[event.key];
    if (event.key === "Escape") moveCursor(null);
    if (to === undefined) return;
    event.preventDefault();
    moveCursor(Math.min(Math.max(to, startMs), endMs));
    const point = pointAtCursor(points, stepMs);
    const readings = spec.series.map((it) => `${it.name} ${spec.format(point?.[it.field])}`);
    announce(`${clock(cursorMs)}: ${point ? readings.join(", ") : "no data"}`);
  };

  const hasCursor = cursorMs !== null && cursorMs >= startMs;
  const point = hasCursor ? pointAtCursor(points, stepMs) : null;
  const cursorX = hasCursor && x(point?.at_ms ?? cursorMs);
  return h("section.card.chart", null,
    h("div.card-head", null,
      h("h2", null, spec.title),
      h("div.legend", null, spec.series.length > 1 && spec.series.map((it) =>
        h("span", null, swatch(it), it.name)))),
    h("p.figure", null, h("strong", null, spec.current), h("span.muted", null, spec.unit)),
    h("div.plot", {
      tabindex: 0,
      role: "application",
      "aria-label": `Chart: ${spec.title}. The arrow keys read its values.`,
      onpointermove,
      onpointerdown: onpointermove,
      onpointerleave: () => moveCursor(null),
      onblur: () => moveCursor(null),
      onkeydown,
    },
      h("svg", { "aria-hidden": "true" },
        h("g", null, levels.map((level) => [
          h("line.rule", { x1: 0, x2: "100%", y1: `${y(level)}%`, y2: `${y(level)}%` }),
          h("text.level", { x: -8, y: `${y(level)}%` }, level ? spec.formatAxis(level) : 0),
        ])),
        h("g", null, partialRuns(points, history.nodes, stepMs).map(([from, to]) =>
          h("rect.partial", { x: `${x(from)}%`, width: `${x(to) - x(from)}%`, height: "100%" }))),
        h("g", null, timeTicks(startMs, endMs).map(([ms, label]) =>
          h("text.tick", { x: `${x(ms)}%`, y: "100%", dy: 18 }, label))),
        h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, spec.series.map((it) =>
          line(it, runsOf(points, it.field, stepMs), (p) => [x(p.at_ms), y(p[it.field])]))),
        values.length === 0 && h("text.tick", { x: "50%", y: "42%" }, "No data in this range"),
        hasCursor && h("line.cursor", { x1: `${cursorX}%`, x2: `${cursorX}%`, y1: 0, y2: "100%" }),
        spec.series.map((it) => point?.[it.field] != null &&
          h("circle", { class: it.class, cx: `${cursorX}%`, cy: `${y(point[it.field])}%`, r: 3 }))),
      hasCursor && tooltip(spec, point, cursorX, endMs)));
}

/** Splits the points where a value or a sample is missing, so that the line has a gap there. */
export function runsOf(points, field, stepMs) {
  const runs = [];
  let previous = null;
  for (const point of points) {
    if (point[field] == null) {
      previous = null;
      continue;
    }
    if (previous === null || point.at_ms - previous.at_ms > 1.5 * stepMs) runs.push([]);
    runs.at(-1).push(point);
    previous = point;
  }
  return runs;
}

/** The periods, as `[from, to]`, whose points cover fewer than `nodes` nodes. */
export function partialRuns(points, nodes, stepMs) {
  const marked = points.map((it) => ({ at_ms: it.at_ms, partial: it.nodes < nodes || null }));
  // A node's latest sample can arrive a step after that of the others.
  return runsOf(marked, "partial", stepMs).filter((run) => run.length > 1)
    .map((run) => [run[0].at_ms, run.at(-1).at_ms]);
}

function line(series, runs, position) {
  const paths = runs.map((run) => run.map(position));
  // "h0" makes a single point visible, as a dot.
  const stroke = paths.map((path) => `M${path.join("L")}h0`);
  const area = paths.map((path) => `M${path[0][0]},100L${path.join("L")}V100z`);
  return h("g", { class: series.class },
    h("path.area", { d: area.join("") }),
    h("path.line", { d: stroke.join("") }));
}

function tooltip(spec, point, cursorX, nowMs) {
  return h("div.tooltip", { class: cursorX > 50 ? "left" : "right", "aria-hidden": "true" },
    h("span.muted", null,
      `${moment(point?.at_ms ?? cursorMs, nowMs)} ${zone(cursorMs)}`,
      point?.nodes != null && ` · ${point.nodes} ${point.nodes === 1 ? "node" : "nodes"}`),
    point ? spec.series.map((it) =>
      h("div", null, swatch(it), it.name, h("strong", null, spec.format(point[it.field]))))
      : h("div", null, "No data"));
}

function swatch(series) {
  return h("svg.swatch", { class: series.class, "aria-hidden": "true" },
    h("path.line", { d: "M1 5h14" }));
}

function moveCursor(ms) {
  if (ms === cursorMs) return;
  cursorMs = ms;
  update();
}

function pointAtCursor(points, stepMs) {
  const distance = (point) => Math.abs(point.at_ms - cursorMs);
  return points.filter((it) => distance(it) <= stepMs).sort((a, b) => distance(a) - distance(b))[0];
}

/** Round values from 0 to at least `most`. */
function axisLevels(most) {
  const magnitude = 10 ** Math.floor(Math.log10(most / 4));
  const step = [1, 2, 5, 10].map((it) => it * magnitude).find((it) => it * 4 >= most);
  return Array.from({ length: Math.ceil(most / step) + 1 }, (_, index) => index * step);
}

function timeTicks(startMs, endMs) {
  const rangeMs = endMs - startMs;
  const stepMs = 1000 * (TICK_STEPS.find((it) => rangeMs / it <= 5000) ?? TICK_STEPS.at(-1));
  const ticks = [];
  // Ticks are at round local times, so midnight is one of them. It shows the new date.
  const offsetMs = new Date(endMs).getTimezoneOffset() * 60000;
  const firstMs = Math.ceil((startMs - offsetMs) / stepMs) * stepMs + offsetMs;
  for (let ms = firstMs; ms < endMs - rangeMs / 25; ms += stepMs) {
    const time = clock(ms);
    ticks.push([ms, time === "00:00:00" ? day(ms) : time.slice(0, stepMs < 60000 ? 8 : 5)]);
  }
  return ticks;
}
