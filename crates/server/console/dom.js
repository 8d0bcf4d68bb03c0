// Describes elements, and updates the document in place to match. Elements that stay are never
// replaced, so focus, selection and form input survive a refresh. Strings only ever become text
// nodes and attribute values: nothing is parsed as HTML.

const SVG = "http://www.w3.org/2000/svg";
/** The description that each element was last updated to. */
const described = new WeakMap();

/**
 * Describes an element. `name` is a tag with optional classes, such as `p.note`. Among the
 * attributes, `key` identifies the element within its parent, and `on...` are event handlers.
 * A child that is `null` or `false` keeps its place, so that its siblings do not shift.
 */
export function h(name, attributes, ...children) {
  const [tag, ...classes] = name.split(".");
  const { key, ...rest } = attributes ?? {};
  rest.class = [...classes, rest.class].filter(Boolean).join(" ") || null;
  return { tag, key, attributes: rest, children };
}

/** Makes the children of `parent` match the descriptions. */
export function patch(parent, children) {
  const wanted = children.flat(Infinity);
  const keys = new Set(wanted.map((child) => child?.key));
  const keyed = new Map();
  const unkeyed = [];
  for (const node of [...parent.childNodes]) {
    const key = described.get(node)?.key;
    if (key === undefined) unkeyed.push(node);
    else if (keys.has(key) && !keyed.has(key)) keyed.set(key, node);
    else node.remove();
  }
  const nodes = wanted.map((child) => {
    const old = child?.key === undefined ? unkeyed.shift() : keyed.get(child.key);
    keyed.delete(child?.key);
    const node = child?.tag ? element(parent, old, child) : text(old, child);
    if (node !== old) old?.remove();
    return node;
  });
  unkeyed.forEach((node) => node.remove());
  place(parent, nodes);
}

/** Tells screen readers about a change that does not move the focus. */
export function announce(message) {
  document.getElementById("announcer").textContent = message;
}

function place(parent, nodes) {
  const focused = document.activeElement;
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) {
      next = next.nextSibling;
      continue;
    }
    // Moving an element drops its focus.
    const hadFocus = node.contains(focused);
    parent.insertBefore(node, next);
    if (hadFocus) focused.focus({ preventScroll: true });
  }
}

function element(parent, old, description) {
  const { tag, attributes, children } = description;
  const isSvg = tag === "svg" || parent.namespaceURI === SVG;
  const create = () => (isSvg ? document.createElementNS(SVG, tag) : document.createElement(tag));
  const node = old?.localName === tag ? old : create();
  const before = described.get(node)?.attributes ?? {};
  described.set(node, description);
  // The options of a select must exist before its value is set.
  patch(node, children);
  for (const name of Object.keys({ ...before, ...attributes })) {
    if (before[name] !== attributes[name]) setAttribute(node, name, attributes[name]);
  }
  return node;
}

function setAttribute(node, name, value) {
  if (name.startsWith("on")) node[name] = value ?? null;
  else if (name === "value") node.value = value ?? "";
  else if (name === "checked") node.checked = Boolean(value);
  else if (value == null || value === false) node.removeAttribute(name);
  else node.setAttribute(name, value === true ? "" : value);
}

function text(old, value) {
  const data = value == null || value === false ? "" : String(value);
  if (old?.nodeType !== Node.TEXT_NODE) return document.createTextNode(data);
  if (old.data === data) return old;
  // Changing a text collapses a selection that ends in it.
  const selection = getSelection();
  const { anchorNode, anchorOffset, focusNode, focusOffset } = selection;
  old.data = data;
  if (anchorNode === old || focusNode === old) {
    const end = (node, offset) => [node, node === old ? Math.min(offset, data.length) : offset];
    selection.setBaseAndExtent(...end(anchorNode, anchorOffset), ...end(focusNode, focusOffset));
  }
  return old;
}
