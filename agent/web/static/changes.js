// A group's history: the time, leader, cause and downtime of each event, and a diagram of the steps of a failover.

import { ago, element, within } from "./parts.js";

const SHOWN = 5;
const FRESH_S = 3600;
const PAUSES = { paused: "paused", unpaused: "resumed" };
const WHAT = {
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
const seconds = (value) => `${value.toFixed(value < 10 ? 2 : 0)} s`;

const isPause = (change) => change.reason in PAUSES;
const isFailover = (change) => !isPause(change) && change.reason !== "formed" && ![null, change.leader].includes(change.previous_leader);

// Whoever was woken by it should see first that it is over.
export function newsOf(changes, wall_s) {
  const last = changes.findLast((change) => !WITHOUT_DOWNTIME.includes(change.reason));
  if (!last || !isFailover(last) || wall_s - last.ended_wall_s > FRESH_S) return "";
  const when = ago(last.ended_wall_s, wall_s);
  return `${last.leader} replaced ${last.previous_leader} as the leader ${when}, with ${seconds(last.duration_s)} of downtime.`;
}

// Who paused the group, when and why; empty if the history does not say.
export function pauseOf(changes, wall_s) {
  const last = changes.findLast(isPause);
  return last?.reason === "paused" ? `Paused ${ago(last.ended_wall_s, wall_s)} by ${last.sentence}` : "";
}

export function changesOf(changes, wall_s) {
  return changes.slice(-SHOWN).reverse().map((change) => ({ ...change, when: ago(change.ended_wall_s, wall_s) }));
}

export function changesList(changes) {
  return changes.length ? [element("h2", "Recent history"), within("ol", "changes", ...changes.map(changed))] : [];
}

function changed(change) {
  const time = element("time", change.when);
  time.dateTime = time.title = new Date(change.ended_wall_s * 1000).toISOString();
  const event = WHAT[change.reason] ?? (isFailover(change) ? "failover to" : "re-election of");
  const what = PAUSES[change.reason] ?? `${event} ${change.leader}`;
  const without = WITHOUT_DOWNTIME.includes(change.reason) ? null : element("span", `${seconds(change.duration_s)} of downtime`);
  const steps = isFailover(change) && change.steps?.length > 1 ? picture(change.steps) : null;
  return within("li", null, time, element("strong", what), without, element("span", change.sentence, "small"), steps);
}

// Each step is as wide as it took, but never too narrow for its name.
function picture(steps) {
  const drawn = steps.map((step, number) => {
    const one = within("li", step.name, element("span", STEPS[step.name] ?? step.name), element("span", seconds(step.at_s)));
    one.style.flexGrow = String(1000 * Math.max(0, step.at_s - (steps[number - 1]?.at_s ?? 0)));
    return one;
  });
  const list = within("ol", "steps", ...drawn);
  list.setAttribute("aria-label", "failover steps, with the time since the last write");
  return list;
}
