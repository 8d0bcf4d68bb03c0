// What surrounds every page: navigation, the user, and the banner when the serving node fails.

import { hasToken } from "./api.js";
import { h } from "./dom.js";
import { logOut, showLogin } from "./login.js";
import { byName, isMember, state } from "./model.js";
import { themeButton } from "./theme.js";
import { dataAge, icon } from "./widgets.js";

export function frame(pages, content) {
  const isStale = state.failure && state.cluster && !state.login;
  return [
    h("button.skip", { onclick: () => document.querySelector("main").focus() }, "Skip to content"),
    h("header", null, h("div.bar", null,
      h("a.brand", { href: "#/" }, h("img", { src: "icon.svg", alt: "" }), "Kvorum"),
      h("nav", { "aria-label": "Pages" }, !state.login?.isRequired && pages.map(link)),
      h("div.tools", null, status(), account(), themeButton()))),
    state.failure && banner(),
    h("main", { tabindex: -1, class: isStale && "stale" }, content),
  ];
}

function link(page) {
  const current = page === state.page && "page";
  return h("a", { href: `#/${page.path}`, "aria-current": current }, page.title);
}

function status() {
  const { cluster, who, failure } = state;
  if (!who) return null;
  const health = cluster?.health.healthy ? ["good", "Healthy"] : ["bad", "Unhealthy"];
  const [tone, text] = failure ? ["unknown", "Disconnected"] : health;
  return [
    h("span.badge", { class: tone, role: "status", hidden: !cluster && !failure },
      (cluster || failure) && [icon(tone), text]),
    h("span.via", { title: `Served by ${who.node}, version ${who.version}` }, `via ${who.node}`),
  ];
}

function account() {
  const { who, login } = state;
  if (hasToken()) {
    return h("button.quiet.account", { id: "log-out", onclick: logOut },
      who ? `Log out ${who.user}` : "Log out");
  }
  const mayLogIn = who?.has_users && who.auth === "none" && !login;
  return mayLogIn && h("button.quiet", { id: "log-in", onclick: showLogin }, "Log in");
}

function banner() {
  const { failure, who } = state;
  const verb = failure.kind === "unreachable" ? "is not responding" : "returned an error";
  const others = otherConsoles();
  return h("div.banner", null, h("div", null,
    icon("bad"),
    h("p", null,
      h("strong", { role: "alert" }, `${who?.node ?? "The node"} ${verb}: ${failure.message}. `),
      h("span", null, dataAge(), "Retrying.")),
    others.length > 0 && h("p.others", null, "Other consoles:", others)));
}

function otherConsoles() {
  const { members = [], node } = state.cluster ?? {};
  return members
    .filter((it) => isMember(it) && it.state !== "left")
    .filter((it) => it.name !== node && /^https?:\/\//.test(it.console))
    .sort((a, b) => (b.state === "up") - (a.state === "up") || byName(a, b))
    .slice(0, 8)
    .map((it) => h("a", { key: it.id, href: `${it.console}#/${state.page.path}` }, it.name));
}
