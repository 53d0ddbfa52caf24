// The reader's choices: search, filters, the open check and the form of times. They are kept in the URL, so that a view can be shared.

const choices = new URLSearchParams(location.search);
const URL_DELAY_MS = 200; // browsers limit how often a page may change its URL
let timer = null;

export const chosen = (name) => choices.get(name) ?? "";

export const redraw = () => document.dispatchEvent(new Event("redraw"));

export function choose(changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value) choices.set(name, value);
    else choices.delete(name);
  }
  clearTimeout(timer);
  timer = setTimeout(() => history.replaceState(null, "", `${location.pathname}${String(choices) && "?"}${choices}`), URL_DELAY_MS);
  redraw();
}

export const showsAbsoluteTimes = () => chosen("times") === "absolute";

const padded = (number) => String(number).padStart(2, "0");

// Formats a time in the browser's time zone, with the fields in ISO 8601 order.
export function absolute(wall_s) {
  const date = new Date(wall_s * 1000);
  if (Number.isNaN(date.getTime())) return String(wall_s);
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(padded).join("-");
  return `${day} ${[date.getHours(), date.getMinutes(), date.getSeconds()].map(padded).join(":")}`;
}

const momentText = ({ wall_s, relative, prefix = "" }) => (relative && !showsAbsoluteTimes() ? relative : prefix + absolute(wall_s));

// Returns the text of one of the agent's phrases, which consist of texts and moments.
export const phrase = (parts) => parts.map((part) => (typeof part === "string" ? part : momentText(part))).join("");
