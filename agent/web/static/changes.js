// A group's history: the time, leader, cause and downtime of each event, and a diagram of the steps of a failover.

import { element, folded, titled, within } from "./parts.js";
import { absolute, counted, duration, size } from "./format.js";
import { when } from "./view.js";

const MAX_EXPANDED = 2;
const MAX_LISTED = 20;
const RECENT_S = 86400;
const PAUSES = { paused: "paused", unpaused: "resumed" };
const EVENT_LABELS = {
  formed: "bootstrap on",
  switchover: "switchover to",
  back: "write stall on",
  failover: "forced failover to",
  recovered: "recovery on",
  lease_rewritten: "recovery on",
  reinit: "reinit from",
};
const WITHOUT_DOWNTIME = ["paused", "unpaused", "formed", "lease_rewritten", "reinit"];
const STEPS = { vacated: "lease released" };

const isPause = (change) => change.reason in PAUSES;
const isFailover = (change) => !isPause(change) && change.reason !== "formed" && ![null, change.leader].includes(change.previous_leader);

// Describes the unplanned failovers of the last 24 hours, or returns null. They need investigating even if the group has recovered.
export function failoversOf(group, changes, wall_s) {
  const unplanned = changes.filter((change) => isFailover(change) && change.reason !== "switchover");
  const recent = unplanned.filter((change) => wall_s - change.ended_wall_s < RECENT_S);
  const last = recent.at(-1);
  if (!last) return null;
  const cost = `${duration(last.duration_s)} of downtime${last.lost_bytes ? ` and ${size(last.lost_bytes)} of data lost` : ""}`;
  const nodes = [...new Set(recent.map((change) => change.previous_leader))].join(" and ");
  return {
    headline: `${group.name}: ${counted(recent.length, "failover")} in the last 24 hours`,
    last: `${last.leader} replaced ${last.previous_leader} as the leader ${when(last.ended_wall_s, wall_s)}, with ${cost}`,
    cause: `${last.sentence}. Look for the cause in the logs of the server and the agent on ${nodes}`,
  };
}

// Describes who paused the group, when and why. Returns an empty string if the history has no such entry.
export function pauseOf(changes, wall_s) {
  const last = changes.findLast(isPause);
  return last?.reason === "paused" ? `Paused ${when(last.ended_wall_s, wall_s)} by ${last.sentence}` : "";
}

export function changesOf(changes, wall_s) {
  return changes.slice(-MAX_LISTED).reverse().map((change) => ({ ...change, when: when(change.ended_wall_s, wall_s) }));
}

export function changesList(name, changes) {
  const list = (entries) => within("ol", "changes", ...entries.map(changeItem));
  const earlier = changes.slice(MAX_EXPANDED);
  return changes.length ? [
    element("h3", "Recent history"),
    list(changes.slice(0, MAX_EXPANDED)),
    earlier.length ? folded(`${name} history`, counted(earlier.length, "earlier event"), list(earlier)) : null,
  ] : [];
}

function changeItem(change) {
  const time = titled(element("time", change.when, "small"), absolute(change.ended_wall_s));
  const event = EVENT_LABELS[change.reason] ?? (isFailover(change) ? "failover to" : "re-election of");
  const label = PAUSES[change.reason] ?? `${event} ${change.leader}`;
  const downtime = WITHOUT_DOWNTIME.includes(change.reason) ? null : element("span", `${duration(change.duration_s)} of downtime`);
  const steps = isFailover(change) && change.steps?.length > 1 ? phases(change.steps) : [];
  return within("li", null, element("strong", label), downtime, time, element("p", change.sentence, "small"), ...steps);
}

// Draws a bar to scale, in which each segment ends with a step. The names are below it, because a segment may be too narrow for one.
function phases(steps) {
  const segments = steps.map((step, index) => {
    const duration_s = Math.max(0, step.at_s - (steps[index - 1]?.at_s ?? 0));
    const segment = titled(element("span", null, step.name), `${duration(duration_s)} until ${STEPS[step.name] ?? step.name}`);
    segment.style.width = `${(100 * duration_s) / (steps.at(-1).at_s || 1)}%`;
    return segment;
  });
  const stepItem = (step) => element("li", `${STEPS[step.name] ?? step.name} ${duration(step.at_s)}`, step.name);
  const names = within("ol", "steps", ...steps.map(stepItem));
  names.setAttribute("aria-label", "failover steps, with the time since the last write");
  return [within("div", "phases", ...segments), names];
}
