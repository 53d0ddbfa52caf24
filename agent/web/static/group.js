// One failover group: what is the case, what to do, who is next, how everybody is, what happened. In this order, for somebody just woken.

import { button, element, folded, lasting, show, symbol, todo, within } from "./parts.js";
import { changesList, changesOf, newsOf } from "./changes.js";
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
  const { level, sentence, why, step } = verdictOf(group);
  const news = level === "good" || level === "fair" ? newsOf(changes, wall_s) : "";
  const recent = changesOf(changes, wall_s);
  place.className = level;
  show(verdict, [level, sentence], () => [symbol(level), element("span", sentence)]);
  cause.hidden = !why;
  show(cause, why, () => [element("span", asSentence(why, group))]);
  show(first, [step, level, news, group.warnings?.length, asks.map((run) => run.identity)], () => [
    step.words ? todo(step.words, step.command) : null,
    ...asks.map(asked),
    news ? element("p", news) : null,
    level === "good" && !asks.length && !group.warnings?.length ? element("p", "Nothing is to be done.", "rest") : null,
  ]);
  const heir = group.failover_possible && group.heirs.length ? heirOf(group) : "";
  const found = problems(group);
  const warnings = group.warnings ?? [];
  show(next, [heir, found, warnings], () => [
    heir ? element("p", heir) : null,
    ...found.map((problem) => element("p", problem, "bad")),
    ...warnings.map((warning) => element("p", `Warning: ${warning}.`, "fair")),
  ]);
  const cards = group.members.map((one) => cardOf(one, group.writes));
  show(members, cards, () => [within("ul", null, ...cards.map(card))]);
  show(past, recent, () => changesList(recent));
  const standbys = group.members.filter((one) => one.role === "standby").map((one) => one.name);
  show(orders, [group.paused, standbys, group.failover_possible, warnings], () => buttons(group));
  const facts = details(group);
  const lines = () => facts.map((fact) => element("p", fact, "small"));
  show(more, facts, () => [folded(`${group.name} details`, "epoch, lease, votes, fences", ...lines())]);
  return place;
}

// A node's name stays as it is.
function asSentence(text, group) {
  return group.members.some((one) => text.startsWith(one.name)) ? text : text.charAt(0).toUpperCase() + text.slice(1);
}

function heirOf(group) {
  const [first, ...rest] = group.heirs;
  const others = rest.length ? `, else ${rest.join(", ")}` : "";
  if (!group.writes?.taken) return `${first} is to take over${others}.`;
  return `If ${group.writes.node} died now, ${first} would take over${others}.`;
}

function problems(group) {
  const found = [];
  const wait = group.sync_wait;
  if (wait) found.push(`Commits wait for ${wait.standbys.join(", ")}, silent for ${lasting(wait.silent_s)}.`);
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

function cardOf(one, writes) {
  const problem = healthOf(one, writes);
  const pointing = [...one.routes.filter((route) => route.present), ...one.signposts.filter((signpost) => signpost.here)];
  const here = pointing.map((each) => each.name);
  const bytes = one.lag_bytes > NOTHING_BYTES ? `${one.lag_bytes.toLocaleString("en")} B` : "";
  const behind = [bytes, one.lag_s >= 1 ? lasting(one.lag_s) : ""].filter(Boolean);
  const replay = one.replay_lag_bytes > NOTHING_BYTES ? `${(one.replay_lag_bytes / 2 ** 20).toFixed(1)} MiB to replay` : "";
  const late = [behind.length ? `${behind.join(", ")} behind` : "", replay].filter(Boolean).join("; ");
  return { name: one.name, role: one.role, problem, error: one.last_error ?? "", late, here: here.join(", ") };
}

function card(one) {
  const level = one.problem ? "bad" : "good";
  const more = [one.error && `Last error: ${one.error}`, one.late, one.here].filter(Boolean).map((text) => element("span", text, "small"));
  const who = [element("strong", one.name), element("span", one.role, "role")];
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
  const wishes = group.intents.map((one) => `${one.kind} ${one.node ?? ""} asked by ${one.who}: ${one.why}`);
  const places = group.members.filter((one) => one.position_text).map((one) => `${one.name} at ${one.position_text}`);
  const facts = group.sentinels.length ? group.sentinels.map(sentinel) : safeguards(group);
  return [`${group.situation.replaceAll("_", " ")}: ${group.sentence}`, `epoch ${group.epoch ?? "–"}`, ...facts, ...places, ...wishes];
}

function sentinel(one) {
  return `sentinel ${one.name}${one.tilted ? " in TILT" : ""} ${one.answers ? `names ${one.master}` : "does not answer"}`;
}

function safeguards(group) {
  const { failsafe, fences } = group;
  const promises = failsafe.active ? `, by ${failsafe.promises} promises of ${failsafe.needed} needed` : "";
  const absence = fences.kernel_problem ? ` (no kernel lease: ${fences.kernel_problem})` : "";
  return [
    group.lease_remaining_s === null ? "the lease is another node's" : `this node's lease${promises}`,
    `${group.durability}${group.sync_set === null ? "" : ` (${group.sync_set.join(", ") || "nobody"})`}`,
    `votes down ${group.votes.filter((vote) => vote.counts).length} of ${group.votes_needed ?? "–"} needed`,
    `fences ${fences.standing.join(", ") || "none"}${absence}`,
    ...(failsafe.absence ? [`no failsafe: ${failsafe.absence}`] : []),
  ];
}
