// A small virtual DOM. Strings always become text nodes, so data is never parsed as HTML.

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "path", "g", "circle", "rect", "line", "polyline", "polygon", "text", "title", "defs", "marker"]);
const OPTION = new Set(["option", "li"]); // their value is set as an attribute, because it is set before their text
const AS_PROPERTY = new Set(["value", "checked", "disabled", "hidden", "open", "selected", "indeterminate", "readOnly"]);
const SAFE_LINK = /^(?:[/#?]|https?:|blob:|mailto:)/i;

/** Describes an element: `h("a", {href: "/", class: "x", onclick: f, key: id}, "text", [more, ...])`. Null and false are skipped. */
export function h(tag, props, ...children) {
  return { tag, props: props ?? {}, children: flat(children, []), key: props?.key };
}

/** Shows the parts of a message that are between backticks as code. */
export function withCode(text) {
  return text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? h("code", {}, part) : part));
}

/** Like `make()`, but calls it again only when one of `deps` has changed. Use it for items of long lists. */
export function cached(key, deps, make) {
  return { make, deps, key };
}

/** A button's default key is its place among the children, with the skipped ones counted. So the button under a user's
 * finger or focus never turns into its neighbour when that one appears or goes. */
function flat(children, into, place = "button") {
  children.forEach((child, i) => {
    if (Array.isArray(child)) flat(child, into, `${place}.${i}`);
    else if (child?.tag === "button") into.push({ ...child, key: child.key ?? `${place}.${i}` });
    else if (child !== null && child !== undefined && child !== false && child !== true) into.push(child);
  });
  return into;
}

/** Updates the children of `parent` to match `wanted`. Elements are matched by key, or else by position. */
export function render(parent, wanted) {
  patchChildren(parent, flat([wanted], []));
}

const SOURCE = Symbol("made of"); // on a DOM node: the description that it was rendered from

function patchChildren(parent, wanted) {
  const keyed = new Map();
  for (let node = parent.firstChild; node; node = node.nextSibling) {
    const key = node[SOURCE]?.key;
    if (key !== undefined) keyed.set(key, node);
  }
  const kept = new Set(wanted.map((value) => value.key));
  let cursor = parent.firstChild;
  for (const value of wanted) {
    while (cursor && cursor[SOURCE]?.key !== undefined && !kept.has(cursor[SOURCE].key)) cursor = removeNode(cursor);
    let node = value.key !== undefined ? keyed.get(value.key) : cursor;
    if (value.key === undefined) while (node && node[SOURCE]?.key !== undefined) node = node.nextSibling;
    if (node && canPatch(node, value)) {
      patch(node, value);
      if (value.key !== undefined) keyed.delete(value.key);
    } else {
      node = create(value);
    }
    if (node === cursor) cursor = cursor.nextSibling;
    else parent.insertBefore(node, cursor);
  }
  while (cursor) cursor = removeNode(cursor);
}

/** Removes a node and returns its next sibling. */
function removeNode(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

function canPatch(node, value) {
  const before = node[SOURCE];
  if (before === undefined) return false;
  if (typeof value !== "object") return typeof before !== "object";
  if (typeof before !== "object") return false;
  return (value.make ? "" : value.tag) === (before.make ? "" : before.tag);
}

function create(value) {
  if (typeof value !== "object") {
    const node = document.createTextNode(value);
    node[SOURCE] = value;
    return node;
  }
  if (value.make) {
    value.made = value.make();
    const node = create(value.made);
    node[SOURCE] = value;
    return node;
  }
  const node = SVG_TAGS.has(value.tag) ? document.createElementNS(SVG, value.tag) : document.createElement(value.tag);
  node[SOURCE] = value;
  for (const name in value.props) set(node, name, undefined, value.props[name]);
  for (const child of value.children) node.appendChild(create(child));
  if (value.tag === "select" && value.props.value !== undefined) node.value = value.props.value;
  return node;
}

function patch(node, value) {
  const before = node[SOURCE];
  if (before === value) return;
  node[SOURCE] = value;
  if (typeof value !== "object") {
    if (before !== value) node.data = value;
    return;
  }
  if (value.make) {
    if (before.deps.length === value.deps.length && before.deps.every((each, i) => each === value.deps[i])) {
      value.made = before.made;
      return;
    }
    value.made = value.make();
    if (value.made.tag !== before.made.tag) throw new Error("a cached element must keep its tag");
    change(node, before.made, value.made);
    return;
  }
  change(node, before, value);
}

function change(node, before, value) {
  for (const name in before.props) if (!(name in value.props)) set(node, name, before.props[name], undefined);
  for (const name in value.props) set(node, name, before.props[name], value.props[name]);
  if (!value.props.own) patchChildren(node, value.children); // `own`: the element renders its children itself
  if (value.tag === "select" && value.children.length !== before.children.length) node.value = value.props.value ?? node.value; // the selected option may be new
}

const ACTION = Symbol("onclick");

/** Runs an element's action. A button is busy until that has ended, and a double click runs it only once. */
async function runAction(event) {
  const node = event.currentTarget;
  if (node.localName !== "button") return node[ACTION]?.(event);
  // The first half of a double click may have opened a dialog, and the second must not hit what is there now.
  if (node.ariaBusy || event.detail > 1) return;
  const action = node[ACTION]?.(event);
  if (!(action instanceof Promise)) return;
  node.ariaBusy = "true";
  await action.finally(() => (node.ariaBusy = null));
}

function set(node, name, from, to) {
  if (name === "key" || name === "own") return;
  if (name === "onclick") {
    node[ACTION] = to;
    node.addEventListener("click", runAction);
  } else if (name.startsWith("on")) {
    if (from === to) return;
    if (from) node.removeEventListener(name.slice(2), from);
    if (to) node.addEventListener(name.slice(2), to);
  } else if (name === "style") {
    for (const key in from ?? {}) if (!(key in (to ?? {}))) node.style.removeProperty(key);
    for (const key in to ?? {}) if (from?.[key] !== to[key]) node.style.setProperty(key, to[key]);
  } else if (name === "data") {
    node.data = to; // the input of one of our custom elements
  } else if (AS_PROPERTY.has(name) && !(name === "value" && OPTION.has(node.localName))) {
    if (name === "value" ? from !== to && node.value !== String(to ?? "") : node[name] !== Boolean(to)) node[name] = name === "value" ? (to ?? "") : Boolean(to);
  } else if (from !== to) {
    if (to === undefined || to === null || to === false) node.removeAttribute(name);
    else if (name === "href" && !SAFE_LINK.test(to)) node.removeAttribute(name);
    else node.setAttribute(name, to === true ? "" : to);
  }
}
