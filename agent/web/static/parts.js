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

export function lasting(seconds) {
  if (seconds < 120) return `${seconds.toFixed(0)} s`;
  if (seconds < 7200) return `${(seconds / 60).toFixed(0)} min`;
  return seconds < 172800 ? `${(seconds / 3600).toFixed(0)} h` : `${(seconds / 86400).toFixed(0)} days`;
}

export function size(bytes) {
  const [unit, factor] = [["GiB", 2 ** 30], ["MiB", 2 ** 20], ["KiB", 2 ** 10]].find(([, least]) => bytes >= least) ?? [];
  return unit ? `${(bytes / factor).toFixed(1)} ${unit}` : `${bytes} B`;
}

export const ago = (then_s, now_s) => `${lasting(Math.max(0, now_s - then_s))} ago`;

export const SYMBOLS = { good: "✔", fair: "!", bad: "✖", unknown: "?" };
export const LEVELS = ["bad", "unknown", "fair", "good"];
export const worst = (levels) => LEVELS.find((level) => levels.includes(level)) ?? "good";

export function symbol(level) {
  const made = element("span", SYMBOLS[level], `symbol ${level}`);
  made.setAttribute("aria-hidden", "true");
  return made;
}

// Whoever reads, selects, stands on or has unfolded something keeps it: a part is made anew only when what it shows has changed.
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

// A part with a heading, hidden while it has nothing to say.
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

// Browsers have a clipboard only for pages that came by TLS or from this host; for the others: select it, and copy that.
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

// What to do, and what to type for it.
export function todo(words, command, ...more) {
  const said = `${words}${command ? ":" : "."}`;
  return within("div", "step", element("p", said), command ? copied(command) : null, ...more);
}
