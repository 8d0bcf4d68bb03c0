// Lists keys by prefix. Nothing is scanned until the user asks, and then one page at a time.

import { getJson } from "./api.js";
import { h } from "./dom.js";
import { plural, printable } from "./format.js";
import { keyLink, state, update } from "./model.js";
import { kvctl, quote } from "./shell.js";
import { badge, card, command, note } from "./widgets.js";

/** `keyspace` returns the keyspace that is chosen in the form. */
export function listingCard(keyspace) {
  const onsubmit = (event) => {
    event.preventDefault();
    load({ keyspace: keyspace(), prefix: event.target.elements.prefix.value });
  };
  return card("Find keys", null,
    h("form.row", { onsubmit },
      h("label.field.grow", null, "Prefix",
        h("input", { id: "prefix", autocomplete: "off", spellcheck: "false" })),
      h("button", { id: "list", type: "submit" }, "List")),
    state.listing ? results(state.listing)
      : h("p.muted", null, "Scans one page of the chosen keyspace, and only when you ask."));
}

async function load(query, cursor) {
  // The previous page stays meanwhile, so that its button keeps the focus.
  const listing = { query, page: cursor ? state.listing.page : null, error: null, isLoading: true };
  update({ listing });
  try {
    listing.page = await getJson("keys", cursor ? { ...query, cursor } : query);
  } catch (error) {
    listing.error = error;
  }
  listing.isLoading = false;
  update();
}

function results({ query, page, error, isLoading }) {
  if (error) return note("bad", `Cannot list keys: ${error.message}`);
  if (!page) return h("p.muted", { role: "status" }, "Scanning…");
  const prefix = query.prefix && ` --prefix=${quote({ text: query.prefix })}`;
  const next = () => isLoading || load(query, page.cursor);
  return h("div.listing", { "aria-busy": String(isLoading) },
    h("div.row", { role: "status" },
      h("span.grow", null, `${plural(page.keys.length, "key")} in ${query.keyspace}`),
      page.cursor ? badge("warn", "partial")
        : badge("good", page.partial ? "last page" : "complete")),
    page.stopped_by && note("warn", `The scan stopped early: ${page.stopped_by.message}`),
    page.cursor && h("p.muted", null, "One page, in partition order. More keys may match."),
    h("ul", null, page.keys.map(({ key, type }) => h("li", { key: key.hex },
      h("a.key", { href: keyLink(query.keyspace, key) }, printable(key)),
      h("span.muted", null, type)))),
    page.cursor && h("button", { onclick: next }, "Next page"),
    command("List all of them", kvctl(`scan --keys-only${prefix}`, [], query.keyspace)));
}
