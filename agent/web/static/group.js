// One failover group, in the order in which an on-call engineer needs it: state, action, failover candidate, members, history.

import { button, element, folded, lasting, show, size, symbol, todo, within } from "./parts.js";
import { changesList, changesOf, newsOf, pauseOf } from "./changes.js";
import { askFor } from "./order.js";
import { asked } from "./remediations.js";

const NOTHING_BYTES = 65536; // a standby that is less behind has all but what is on its way

const NO_STEP = { words: "", command: "" };

export const verdictOf = (group) => group.verdict ?? { level: "unknown", sentence: group.name, why: group.sentence, step: NO_STEP };

function placeOf(group) {
  const known = document.getElementById(`group ${group.name}`);
  if (known) return known;
  const parts = ["first", "next", "members", "changes", "orders", "details"].map((name) => element("div", null, name));
  const made = within("article", null, within("header", null, element("h1"), element("p", null, "why")), ...parts);
  made.id = `group ${group.name}`;
  made.setAttribute("aria-label", group.name);
  return made;
}

// `asks`: remediations that wait for a person.
export function showGroup(group, changes, wall_s, asks) {
  const place = placeOf(group);
  const [head, first, next, members, past, orders, more] = place.children;
  const [verdict, cause] = head.children;
  const { level, sentence, why, step, alternative } = verdictOf(group);
  const news = level === "good" || level === "fair" ? newsOf(changes, wall_s) : "";
  const pause = group.paused ? pauseOf(changes, wall_s) : "";
  const recent = changesOf(changes, wall_s);
  place.className = level;
  show(verdict, [level, sentence], () => [symbol(level), element("span", sentence)]);
  cause.hidden = !why;
  show(cause, why, () => [element("span", asSentence(why, group))]);
  show(first, [step, alternative, level, news, pause, group.warnings?.length, asks.map((run) => run.identity)], () => [
    pause ? element("p", pause) : null,
    ...[step, alternative].filter((one) => one?.words).map(action),
    ...asks.map(asked),
    news ? element("p", news) : null,
    level === "good" && !asks.length && !group.warnings?.length ? element("p", "No action is needed.", "rest") : null,
  ]);
  const heir = group.failover_possible && group.heirs.length ? heirOf(group) : "";
  const found = problems(group);
  const warnings = group.warnings ?? [];
  const running = (group.orders ?? []).map((one) => `In progress: ${one.command}, ordered by ${one.who}: ${one.why || "no reason given"}`);
  show(next, [heir, running, found, warnings], () => [
    heir ? element("p", heir) : null,
    ...running.map((order) => element("p", order)),
    ...found.map((problem) => element("p", problem, "bad")),
    ...warnings.map((warning) => element("p", `Warning: ${warning}.`, "fair")),
  ]);
  const cards = group.members.map((one) => cardOf(one, group));
  show(members, cards, () => [within("ul", null, ...cards.map(card))]);
  show(past, recent, () => changesList(recent));
  const standbys = group.members.filter((one) => one.role === "standby").map((one) => one.name);
  show(orders, [group.paused, standbys, group.failover_possible, warnings], () => buttons(group));
  const facts = details(group);
  const lines = () => facts.map((fact) => element("p", fact, "small"));
  show(more, facts, () => [folded(`${group.name} details`, "epoch, lease, votes, fencing", ...lines())]);
  return place;
}

const action = (step) => todo(step.words, step.command, step.note ? element("p", `${step.note}.`) : null);

// A node's name stays as it is.
function asSentence(text, group) {
  return group.members.some((one) => text.startsWith(one.name)) ? text : text.charAt(0).toUpperCase() + text.slice(1);
}

function heirOf(group) {
  const [first, ...rest] = group.heirs;
  const others = rest.length ? ` (then ${rest.join(", ")})` : "";
  return `Failover candidate: ${first}${others}`;
}

function problems(group) {
  const found = [];
  const wait = group.sync_wait;
  if (wait?.is_indefinite) {
    found.push(`Commits have been waiting for ${wait.standbys.join(" or ") || "a synchronous standby"} for ${lasting(wait.silent_s)}.`);
  } else if (wait) found.push(`No response from synchronous standby ${wait.standbys.join(", ")} for ${lasting(wait.silent_s)}.`);
  for (const name of group.left_out ?? []) found.push(`${name} was assumed down in a recovery, and does not vote until its agent is back.`);
  for (const one of group.members) {
    for (const route of one.routes) if (route.state === "conflict") found.push(`${one.name}: ${route.sentence}.`);
    for (const signpost of one.signposts) if (signpost.sentence) found.push(`${one.name}: ${signpost.name}: ${signpost.sentence}.`);
  }
  return found;
}

// Its own agent may not have said yet what others see of it.
function healthOf(one, writes) {
  return one.healthy && writes?.taken === false && writes.node === one.name ? writes.sentence : one.problem;
}

function roleOf(one, group) {
  if (one.role !== "standby") return one.role;
  const role = ["redis", "sentinel"].includes(group.engine) ? "replica" : "standby";
  return group.sync_set?.includes(one.name) ? `sync ${role}` : role;
}

function cardOf(one, group) {
  const problem = healthOf(one, group.writes);
  const pointing = [...one.routes.filter((route) => route.present), ...one.signposts.filter((signpost) => signpost.here)];
  const here = pointing.map((each) => each.name);
  const bytes = one.lag_bytes > NOTHING_BYTES ? size(one.lag_bytes) : "";
  const behind = [bytes, one.lag_s >= 1 ? lasting(one.lag_s) : ""].filter(Boolean);
  const replay = one.replay_lag_bytes > NOTHING_BYTES ? `replay lag ${size(one.replay_lag_bytes)}` : "";
  const isKnown = one.state !== "down" && !one.problem.startsWith("agent "); // else the position is stale, or only a checkpoint
  const late = [behind.length && isKnown ? `lag ${behind.join(", ")}` : "", replay, progressOf(one.rebuild)].filter(Boolean).join("; ");
  return { name: one.name, role: one.role, title: roleOf(one, group), problem, error: one.last_error ?? "", late, here: here.join(", ") };
}

function progressOf(rebuild) {
  if (!rebuild) return "";
  const { phase, done_bytes, total_bytes } = rebuild;
  if (!total_bytes) return done_bytes ? `${phase}, ${size(done_bytes)}` : phase;
  return `${phase}, ${size(done_bytes)} of ${size(total_bytes)} (${Math.min(100, Math.floor((100 * done_bytes) / total_bytes))}%)`;
}

function card(one) {
  const level = one.problem ? "bad" : "good";
  const more = [one.error && `Last error: ${one.error}`, one.late, one.here].filter(Boolean).map((text) => element("span", text, "small"));
  const who = [element("strong", one.name), element("span", one.title, "role")];
  return within("li", one.role, symbol(level), ...who, element("span", one.problem || "healthy", level), ...more);
}

function buttons(group) {
  const order = (kind, words) => {
    const made = button(words, () => askFor(kind, group));
    made.setAttribute("aria-label", `${words} ${group.name}`);
    return made;
  };
  const pause = group.sentinels.length ? null : group.paused ? order("resume", "Resume…") : order("pause", "Pause…");
  const canSwitch = !group.paused && (!group.sentinels.length || group.failover_possible);
  return [canSwitch ? order("switchover", "Switch over…") : null, pause];
}

function details(group) {
  const wishes = group.intents.map((one) => `pending ${one.kind}${one.node ? ` to ${one.node}` : ""}, requested by ${one.who}: ${one.why}`);
  const places = group.members.filter((one) => one.position_text && one.state !== "down" && group.engine !== "service").map((one) => position(one, group.engine));
  const facts = group.sentinels.length ? group.sentinels.map(sentinel) : safeguards(group);
  return [`${group.sentence} (state: ${group.situation})`, `epoch ${group.epoch ?? "–"}`, ...facts, ...places, ...wishes];
}

// As the server itself prints it.
function position(one, engine) {
  const [timeline, high, low] = one.position_text.split("/");
  if (engine === "redis") return `${one.name}: offset ${parseInt(high, 16) * 2 ** 32 + parseInt(low, 16)}`;
  return `${one.name}: TL ${timeline}, LSN ${high}/${low}`;
}

function sentinel(one) {
  return `Sentinel ${one.name}${one.tilted ? " in TILT" : ""} ${one.answers ? `reports master ${one.master}` : "is unreachable"}`;
}

function safeguards(group) {
  const { failsafe, fences } = group;
  const promises = failsafe.active ? ` in failsafe mode (${failsafe.promises} acknowledgements, ${failsafe.needed} required)` : "";
  const absence = fences.kernel_problem ? ` (no kernel fence: ${fences.kernel_problem})` : "";
  return [
    group.lease_remaining_s === null ? "this node does not hold the lease" : `this node holds the lease${promises}`,
    `${group.durability}${group.sync_set === null ? "" : ` (sync set: ${group.sync_set.join(", ") || "empty"})`}`,
    `failover votes ${group.votes.filter((vote) => vote.counts).length} of ${group.votes_needed ?? "–"} required`,
    `fencing ${fences.standing.join(", ") || "none"}${absence}`,
    ...(failsafe.absence ? [`failsafe mode unavailable (${failsafe.absence})`] : []),
  ];
}
