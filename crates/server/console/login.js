// Logging in with a token, and out.

import { getJson, setToken } from "./api.js";
import { h } from "./dom.js";
import { reset, state, update } from "./model.js";
import { refresh } from "./poll.js";
import { kvctl } from "./shell.js";
import { command, note } from "./widgets.js";

export function showLogin() {
  update({ login: { isRequired: false, error: null } });
  document.getElementById("token").focus();
}

export function logOut() {
  useToken(null);
}

export function loginForm() {
  const { isRequired, error } = state.login;
  const isLocal = ["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  return h("form.card.login", { key: "login", onsubmit: submit },
    h("h1", null, "Log in"),
    h("p.muted", null,
      isRequired ? "This cluster requires a token. " : "",
      "The token stays in this tab, until you close it or log out."),
    location.protocol === "http:" && !isLocal &&
      note("warn", "This connection is not encrypted: the token can be read on the network."),
    h("label.field", null, "Token",
      h("input", {
        id: "token",
        type: "password",
        required: true,
        autocomplete: "off",
        "aria-invalid": error && "true",
        "aria-describedby": "login-error",
      })),
    h("div", { id: "login-error", role: "alert" }, error && note("bad", error)),
    h("div.row", null,
      h("button.primary", { type: "submit" }, "Log in"),
      !isRequired &&
        h("button", { type: "button", onclick: () => update({ login: null }) }, "Cancel")),
    command("An admin creates a user for the console with",
      kvctl("user create NAME --monitor")));
}

async function submit(event) {
  event.preventDefault();
  const { login } = state;
  const bearer = event.target.elements.token.value.trim();
  try {
    if (!/^[!-~]+$/.test(bearer)) throw new Error("A token is one word of ASCII characters.");
    await getJson("whoami", null, { bearer });
    useToken(bearer);
  } catch (error) {
    login.error = error.message;
    update();
  }
}

function useToken(token) {
  setToken(token);
  reset();
  document.querySelector("main").focus();
  refresh();
}
