// Building blocks of the web UI. Text is inserted with textContent only, never as HTML, because it comes from servers and users.

export function element(tag, text, className) {
  const made = document.createElement(tag);
  if (text !== undefined && text !== null) made.textContent = String(text);
  if (className) made.className = className;
  return made;
}

export function within(tag, className, ...children) {
  const made = element(tag, null, className);
  made.append(...children.filter((child) => child !== null));
  return made;
}

export const STATUS_LEVELS = { healthy: "good", degraded: "fair", unhealthy: "bad", unknown: "unknown" };

// Each level has its own shape, so that colour is never the only sign.
export function symbol(level) {
  const made = element("span", null, `symbol ${level}`);
  made.setAttribute("aria-hidden", "true");
  return made;
}

export const link = (text, href) => Object.assign(element("a", text), { href });

export function titled(made, title) {
  made.title = title;
  return made;
}

// Puts the children in this order, and moves as few as possible, because moving an element clears its selection and focus.
export function arrange(place, children) {
  const focused = document.activeElement;
  const wanted = new Set(children);
  for (const child of [...place.children]) if (!wanted.has(child)) child.remove();
  children.forEach((child, number) => place.children[number] === child || place.insertBefore(child, place.children[number] ?? null));
  if (focused !== document.activeElement && focused?.isConnected) focused.focus({ preventScroll: true });
}

// A part is rebuilt only when its data has changed, and keeps its focus and its expanded details.
const shown = new WeakMap();
const nameOf = (one) => one.dataset.name ?? one.getAttribute("aria-label") ?? one.textContent;

export function show(place, data, make) {
  const key = JSON.stringify(data);
  if (shown.get(place) === key) return;
  shown.set(place, key);
  const open = new Set([...place.querySelectorAll("details[open]")].map(nameOf));
  const focused = place.contains(document.activeElement) ? nameOf(document.activeElement) : null;
  place.replaceChildren(...make().filter((part) => part !== null));
  for (const one of place.querySelectorAll("details")) if (open.has(nameOf(one))) one.open = true;
  const same = focused === null ? null : [...place.querySelectorAll("button, summary, a")].find((one) => nameOf(one) === focused);
  same?.focus({ preventScroll: true });
}

// Shows a section of the page, or hides it while `data` is null.
export function section(id, data, make) {
  const place = document.getElementById(id);
  place.hidden = data === null;
  show(place, data, data === null ? () => [] : make);
}

export function folded(name, summary, ...children) {
  const head = summary instanceof Node ? summary : element("summary", summary);
  const made = within("details", null, head, ...children);
  head.dataset.name = made.dataset.name = name;
  return made;
}

export function button(words, press) {
  const made = element("button", words);
  made.type = "button";
  made.addEventListener("click", press);
  return made;
}

// The clipboard API needs TLS or localhost. Elsewhere the selection is copied.
export function copied(command) {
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
export function todo(words, command, ...more) {
  const said = `${words}${command ? ":" : "."}`;
  return within("div", "step", element("p", said), command ? copied(command) : null, ...more);
}
