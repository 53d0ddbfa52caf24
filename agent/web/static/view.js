// The reader's choices: search, filters, the open check and the form of times. They are kept in the URL, so that a view can be shared.

import { absolute, lasting } from "./format.js";

const choices = new URLSearchParams(location.search);
const URL_DELAY_MS = 200; // browsers limit how often a page may change its URL
let timer = null;

export const chosen = (name) => choices.get(name) ?? "";

export function choose(changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value) choices.set(name, value);
    else choices.delete(name);
  }
  clearTimeout(timer);
  timer = setTimeout(() => history.replaceState(null, "", `${location.pathname}${String(choices) && "?"}${choices}`), URL_DELAY_MS);
  document.dispatchEvent(new Event("choice"));
}

export const showsAbsoluteTimes = () => chosen("times") === "absolute";

const age = (then_s, now_s) => lasting(Math.max(0, now_s - then_s));

// Formats a past time. Another node's clock may put it slightly into the future.
export const when = (then_s, now_s) => (showsAbsoluteTimes() ? absolute(then_s) : `${age(then_s, now_s)} ago`);

export const since = (then_s, now_s) => (showsAbsoluteTimes() ? `since ${absolute(then_s)}` : `for ${age(then_s, now_s)}`);

// Formats a time in the past or the future.
export const moment = (then_s, now_s) => (then_s > now_s && !showsAbsoluteTimes() ? `in ${age(now_s, then_s)}` : when(then_s, now_s));
