// Builds `kvctl` command lines that are safe to paste into a shell, whatever names and keys hold.

import { bytesOf, toHex } from "./format.js";
import { servingMember, state } from "./model.js";

/**
 * A command for the serving node. `words` is fixed text; `operands` are strings, or keys of the
 * API. Returns `null` if an operand has a NUL byte, which no program can receive as an argument.
 */
export function kvctl(words, operands = [], keyspace = "default") {
  const values = operands.map((it) => (typeof it === "string" ? { text: it } : it));
  if (values.some((value) => bytesOf(value).includes(0))) return null;
  // Before a login, the node tells nothing.
  const endpoint = target()?.client ?? state.who?.client ?? "HOST:PORT";
  return [
    "kvctl",
    `-e ${quote({ text: endpoint })}`,
    state.who?.tls && "--tls",
    keyspace !== "default" && `-k ${quote({ text: keyspace })}`,
    words,
    values.some((value) => bytesOf(value)[0] === "-".charCodeAt(0)) && "--",
    ...values.map(quote),
  ].filter(Boolean).join(" ");
}

/** The serving node, or another one if that has failed. */
function target() {
  const serving = servingMember();
  const other = state.cluster?.members.find((it) => it !== serving && it.state === "up");
  return (state.failure && other) || serving;
}

/** Quotes for a POSIX shell. Unprintable bytes need `$'...'`, which bash and zsh have. */
export function quote(value) {
  const { text } = value;
  if (text != null && /^[\w@%+:,./-]+$/.test(text)) return text;
  // Backslashes go outside the quotes too, because fish takes them for escapes inside.
  const outside = (character) => `'\\${character}'`;
  if (text != null && !/\p{C}/u.test(text)) return `'${text.replace(/['\\]/g, outside)}'`;
  const escaped = Array.from(bytesOf(value), (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w :./-]/.test(character) ? character : `\\x${toHex([byte])}`;
  });
  return `$'${escaped.join("")}'`;
}
