// Building blocks of the web UI. Text is inserted with textContent only, never as HTML, because it comes from servers and users.

import { phrase, showsAbsoluteTimes } from "./view.js";

export const byId = (id) => document.getElementById(id);

export function element(tag, text, className) {
  const node = document.createElement(tag);
  if (text !== undefined && text !== null) node.textContent = String(text);
  if (className) node.className = className;
  return node;
}

export function within(tag, className, ...children) {
  const node = element(tag, null, className);
  node.append(...children.filter((child) => child !== null));
  return node;
}

export const paragraph = ({ text, style }) => element("p", phrase(text), style);

export const value = ({ name, text, style, help }) => (
  titled(within("span", "value", element("span", name), " ", element("b", phrase(text), style)), help)
);

// Each level has its own shape, so that colour is never the only sign.
export function symbol(level) {
  const node = element("span", null, `symbol ${level}`);
  node.setAttribute("aria-hidden", "true");
  return node;
}

export const link = (text, href) => Object.assign(element("a", text), { href });

export function titled(node, title) {
  node.title = title;
  return node;
}

// Puts the children in this order, and moves as few as possible, because moving an element clears its selection and focus.
export function arrange(container, children) {
  const focused = document.activeElement;
  const desired = new Set(children);
  for (const child of [...container.children]) if (!desired.has(child)) child.remove();
  children.forEach((child, index) => (
    container.children[index] === child || container.insertBefore(child, container.children[index] ?? null)
  ));
  if (focused !== document.activeElement && focused?.isConnected) focused.focus({ preventScroll: true });
}

// A part is rebuilt only when its data has changed, and keeps its focus and its expanded details.
const shownKeys = new WeakMap();
const nameOf = (node) => node.dataset.name ?? node.getAttribute("aria-label") ?? node.textContent;

export function show(container, data, build) {
  const key = JSON.stringify([data, showsAbsoluteTimes()]);
  if (shownKeys.get(container) === key) return;
  shownKeys.set(container, key);
  const open = new Set([...container.querySelectorAll("details[open]")].map(nameOf));
  const focused = container.contains(document.activeElement) ? nameOf(document.activeElement) : null;
  container.replaceChildren(...build().filter((part) => part !== null));
  for (const node of container.querySelectorAll("details")) if (open.has(nameOf(node))) node.open = true;
  const match = focused === null ? null : [...container.querySelectorAll("button, summary, a")].find((node) => nameOf(node) === focused);
  match?.focus({ preventScroll: true });
}

// Shows a section of the page, or hides it while `data` is null.
export function section(id, data, build) {
  const container = byId(id);
  container.hidden = data === null;
  show(container, data, data === null ? () => [] : build);
}

export function folded(name, summary, ...children) {
  const head = summary instanceof Node ? summary : element("summary", summary);
  const node = within("details", null, head, ...children);
  head.dataset.name = node.dataset.name = name;
  return node;
}

export function button(label, onClick) {
  const node = element("button", label);
  node.type = "button";
  node.addEventListener("click", onClick);
  return node;
}

// The clipboard API needs TLS or localhost. Elsewhere the selection is copied.
function copied(command) {
  const text = element("code", command);
  const copy = button("copy", async () => {
    getSelection().selectAllChildren(text);
    const isCopied = await navigator.clipboard?.writeText(command).then(() => true, () => false) || document.execCommand("copy");
    copy.textContent = isCopied ? "copied" : "selected";
  });
  copy.setAttribute("aria-label", `copy: ${command}`);
  return within("div", "command", text, copy);
}

// Builds a recommended action and its command.
export function todo({ words, command, note }, ...more) {
  const sentence = element("p", `${words}${command ? ":" : "."}`);
  return within("div", "step", sentence, command ? copied(command) : null, note ? element("p", `${note}.`) : null, ...more);
}
