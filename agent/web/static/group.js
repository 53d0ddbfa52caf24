// One failover group: its state, topology, history and the operator's commands.

import { button, element, folded, show, symbol, within } from "./parts.js";
import { lasting } from "./format.js";
import { advice, verdictOf } from "./banner.js";
import { changesList, changesOf, pauseOf } from "./changes.js";
import { askFor } from "./order.js";
import { jobOf, jobParts, protectionOf, protectionParts } from "./protection.js";
import { sitePart, sitesOf } from "./topology.js";

function placeOf(group) {
  const known = document.getElementById(`group ${group.name}`);
  if (known) return known;
  const part = (name) => element("div", null, name);
  const now = within("div", null, ...["members", "next", "job", "details"].map(part));
  const head = within("header", null, element("h2"), part("orders"));
  const made = within("article", "card", head, part("first"), within("div", "columns", now, part("past")), part("protection"));
  made.id = `group ${group.name}`;
  made.setAttribute("aria-label", group.name);
  return made;
}

// `isInBanner` is true if the banner already shows this group's verdict and its action.
export function showGroup(group, changes, status, isInBanner) {
  const { wall_s } = status;
  const place = placeOf(group);
  const part = (name) => place.querySelector(`.${name}`);
  const verdict = verdictOf(group);
  const about = [group.engine, group.engine === "service" ? "" : `${group.durability} replication`].filter(Boolean).join(" · ");
  place.dataset.level = verdict.level;
  show(place.querySelector("h2"), [verdict.level, about], () => [
    symbol(verdict.level), element("span", group.name), element("span", about, "small"),
  ]);
  const pause = group.paused ? pauseOf(changes, wall_s) : "";
  const own = isInBanner || verdict.level === "good" ? null : verdict;
  show(part("first"), [own, pause], () => own === null ? [] : [
    within("p", null, element("strong", own.sentence, own.level)), ...[own.why, pause].filter(Boolean).map((text) => element("p", text)),
    ...advice(own),
  ]);
  const heir = group.failover_possible && group.heirs.length ? heirOf(group) : "";
  const found = problems(group);
  const warnings = group.warnings ?? [];
  const running = (group.orders ?? []).map((one) => `In progress: ${one.command}, ordered by ${one.who}: ${one.why || "no reason given"}`);
  show(part("next"), [heir, running, found, warnings], () => [
    heir ? element("p", heir) : null,
    ...running.map((order) => element("p", order)),
    ...found.map((problem) => element("p", problem, "bad")),
    ...warnings.map((warning) => element("p", `Warning: ${warning}.`, "fair")),
  ]);
  const sites = sitesOf(group);
  show(part("members"), sites, () => sites.map(sitePart));
  const recent = changesOf(changes, wall_s);
  show(part("past"), recent, () => changesList(group.name, recent));
  const standbys = group.members.filter((one) => one.role === "standby").map((one) => one.name);
  show(part("orders"), [group.paused, standbys, group.failover_possible, warnings], () => buttons(group));
  const job = jobOf(status, group.name, wall_s);
  show(part("job"), job, () => jobParts(job));
  const protection = protectionOf(status, group.name, wall_s);
  show(part("protection"), protection, () => protectionParts(group.name, protection));
  const facts = details(group);
  const lines = () => facts.map((fact) => element("p", fact, "small"));
  show(part("details"), facts, () => [folded(`${group.name} details`, "Epoch, lease, votes and fencing", ...lines())]);
  return place;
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
  const facts = group.sentinels.length ? group.sentinels.map(sentinel) : safeguards(group);
  return [`${group.sentence} (state: ${group.situation})`, `epoch ${group.epoch ?? "–"}`, ...facts, ...wishes];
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
