// The colour theme: the system's, unless the user has chosen one.

import { h } from "./dom.js";
import { update } from "./model.js";

const STORED = "kvorum-theme";
const THEMES = ["system", "light", "dark"];
const root = document.documentElement;

try {
  root.dataset.theme = THEMES.find((it) => it === localStorage.getItem(STORED)) ?? "system";
} catch {
  root.dataset.theme = "system";
}

export function themeButton() {
  const { theme } = root.dataset;
  const next = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length];
  const label = `Theme: ${theme}. Switch to ${next}`;
  const fills = { system: "M8 2a6 6 0 0 1 0 12z", dark: "M8 2a6 6 0 0 1 0 12a6 6 0 0 1 0-12z" };
  const onclick = () => choose(next);
  return h("button.quiet", { id: "theme", title: label, "aria-label": label, onclick },
    h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": "true" },
      h("circle", { cx: 8, cy: 8, r: 6 }),
      h("path.solid", { d: fills[theme] })));
}

function choose(theme) {
  root.dataset.theme = theme;
  try {
    localStorage.setItem(STORED, theme);
  } catch {
    // The browser blocks storage: the choice lasts until the page is reloaded.
  }
  update();
}
