// Builds elements, and updates the document in place.
//
// Strings become text nodes or attribute values, never markup. An update keeps the nodes that it
// can, so the focus, selections and typed text survive a poll.

/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes */

const HANDLERS = /** @type {const} */ (["onclick", "oninput", "onsubmit", "onpointermove", "onpointerleave"]);

/**
 * Creates an HTML element. `tag` may end in classes, as in `td.number`. The attribute `data-key`
 * identifies the element among its siblings between updates.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const [name, ...classes] = tag.split(".");
  return fill(document.createElement(name), classes, attributes, children);
}

/**
 * Like `h`, for an SVG element.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  const [name, ...classes] = tag.split(".");
  return fill(document.createElementNS("http://www.w3.org/2000/svg", name), classes, attributes, children);
}

/**
 * Makes the content of `parent` equal to `content`.
 * @param {Element} parent
 * @param {Child} content
 */
export function render(parent, content) {
  updateChildren(parent, nodesOf(content));
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element
 * @param {string[]} classes
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, classes, attributes, children) {
  if (classes.length > 0) element.classList.add(...classes);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") Object.assign(element, { [name]: value });
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(name, String(value));
  }
  element.append(...nodesOf(children));
  return element;
}

/**
 * @param {Child} child
 * @returns {Node[]}
 */
function nodesOf(child) {
  if (Array.isArray(child)) return child.flatMap(nodesOf);
  if (child instanceof Node) return [child];
  // An absent child holds its place, so that its siblings keep theirs when it appears.
  if (child === false || child === null || child === undefined) return [document.createComment("")];
  return [document.createTextNode(String(child))];
}

/** @param {Node} node */
function keyOf(node) {
  return node instanceof Element ? node.getAttribute("data-key") : null;
}

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function updateChildren(parent, wanted) {
  const keys = new Set(wanted.map(keyOf));
  const keyed = new Map([...parent.children].map((child) => [keyOf(child), child]));
  const unkeyed = [...parent.childNodes].filter((child) => keyOf(child) === null).reverse();
  const nodes = wanted.map((node) => {
    const key = keyOf(node);
    const old = key === null ? unkeyed.pop() : keys.delete(key) && keyed.get(key);
    return old && old.nodeName === node.nodeName ? update(old, node) : node;
  });
  const kept = new Set(nodes);
  for (const child of [...parent.childNodes]) if (!kept.has(child)) child.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * @param {Node} old
 * @param {Node} fresh
 */
function update(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element)) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return old;
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of HANDLERS) Reflect.set(old, name, Reflect.get(fresh, name));
  if (old instanceof HTMLInputElement && fresh instanceof HTMLInputElement) {
    old.checked = fresh.checked;
    // An input with a `value` follows the page's state. One without keeps what was typed.
    if (fresh.hasAttribute("value") && old.value !== fresh.value) old.value = fresh.value;
  }
  if (old instanceof HTMLTextAreaElement && fresh instanceof HTMLTextAreaElement && old.value !== fresh.value) {
    old.value = fresh.value;
  }
  const choice = fresh instanceof HTMLSelectElement ? fresh.value : "";
  updateChildren(old, [...fresh.childNodes]);
  if (old instanceof HTMLSelectElement && old.value !== choice) old.value = choice;
  return old;
}
