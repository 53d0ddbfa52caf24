// A group's history: the time, leader, cause and downtime of each event, and a diagram of the steps of a failover.

import { element, folded, titled, todo, within } from "./parts.js";
import { absolute, phrase } from "./view.js";
import { Source } from "./source.js";

// The history is written shortly after the event, so it counts as complete only after several fetches.
const REFRESHING = { refresh_ms: 9000, isComplete: ({ fetches }) => fetches >= 3 };
const sources = new Map();

// Returns the history as `data`, or its `problem`, and in `pause` who has paused the group.
export function historyOf({ name, seen, level }) {
  if (!sources.has(name)) sources.set(name, new Source("history", REFRESHING));
  const { data, problem, isOld } = sources.get(name).read({ name }, JSON.stringify([seen, level]));
  return { data: isOld ? null : data, problem, pause: seen.paused && data && !isOld ? phrase(data.pause) : "" };
}

export function changesList(name, { data, problem }) {
  if (problem) return [element("p", `The history cannot be read: ${problem}.`, "small")];
  if (!data?.latest.length) return [];
  const list = (events) => within("ol", "changes", ...events.map(changeItem));
  return [
    element("h3", "Recent history"),
    list(data.latest),
    data.earlier.length ? folded(`${name} history`, data.earlier_title, list(data.earlier), data.omitted && todo(data.omitted)) : null,
  ];
}

function changeItem({ title, downtime, ended, sentence, steps }) {
  return within(
    "li", null,
    element("strong", title), downtime ? element("span", downtime) : null,
    titled(element("time", phrase([ended]), "small"), absolute(ended.wall_s)),
    element("p", sentence, "small"), ...(steps.length ? phases(steps) : []),
  );
}

// The names are below the bar, because a segment may be too narrow for one.
function phases(steps) {
  const segments = steps.map(({ name, ratio, help }) => {
    const segment = titled(element("span", null, name), help);
    segment.style.width = `${100 * ratio}%`;
    return segment;
  });
  const names = within("ol", "steps", ...steps.map(({ name, text }) => element("li", text, name)));
  names.setAttribute("aria-label", "failover steps, with the time since the last write");
  return [within("div", "phases", ...segments), names];
}
