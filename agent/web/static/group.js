// One failover group: its state, topology, history and the operator's commands.

import { button, element, folded, show, symbol, within } from "./parts.js";
import { lasting } from "./format.js";
import { advice, verdictOf } from "./banner.js";
import { changesList, changesOf, pauseOf } from "./changes.js";
import { askFor } from "./order.js";
import { jobOf, jobParts, protectionOf, protectionParts } from "./protection.js";
import { sitePart, sitesOf } from "./topology.js";

function cardOf(group) {
  const existing = document.getElementById(`group ${group.name}`);
  if (existing) return existing;
  const part = (name) => element("div", null, name);
  const current = within("div", null, ...["members", "next", "job", "details"].map(part));
  const head = within("header", null, element("h2"), part("orders"));
  const card = within("article", "card", head, part("first"), within("div", "columns", current, part("past")), part("protection"));
  card.id = `group ${group.name}`;
  card.setAttribute("aria-label", group.name);
  return card;
}

// `isInBanner` is true if the banner already shows this group's verdict and its action.
export function showGroup(group, changes, status, isInBanner) {
  const { wall_s } = status;
  const card = cardOf(group);
  const part = (name) => card.querySelector(`.${name}`);
  const verdict = verdictOf(group);
  const subtitle = subtitleOf(group);
  card.dataset.level = verdict.level;
  show(card.querySelector("h2"), [verdict.level, subtitle], () => [
    symbol(verdict.level), element("span", group.name), element("span", subtitle, "small"),
  ]);
  const pause = group.paused ? pauseOf(changes, wall_s) : "";
  const shownVerdict = isInBanner || verdict.level === "good" ? null : verdict;
  show(part("first"), [shownVerdict, pause], () => shownVerdict === null ? [] : [
    within("p", null, element("strong", shownVerdict.sentence, shownVerdict.level)),
    ...[shownVerdict.why, pause].filter(Boolean).map((text) => element("p", text)),
    ...advice(shownVerdict),
  ]);
  const candidate = group.failover_possible && group.heirs.length ? candidateText(group) : "";
  const messages = problems(group);
  const warnings = group.warnings ?? [];
  const running = (group.orders ?? []).map((order) => (
    `In progress: ${order.command}, ordered by ${order.who}: ${order.why || "no reason given"}`
  ));
  show(part("next"), [candidate, running, messages, warnings], () => [
    candidate ? element("p", candidate) : null,
    ...running.map((order) => element("p", order)),
    ...messages.map((problem) => element("p", problem, "bad")),
    ...warnings.map((warning) => element("p", `Warning: ${warning}.`, "fair")),
  ]);
  const sites = sitesOf(group);
  show(part("members"), sites, () => sites.map(sitePart));
  const recent = changesOf(changes, wall_s);
  show(part("past"), recent, () => changesList(group.name, recent));
  const standbys = group.members.filter((member) => member.role === "standby").map((member) => member.name);
  show(part("orders"), [group.paused, standbys, group.failover_possible, warnings], () => buttons(group));
  const job = jobOf(status, group.name, wall_s);
  show(part("job"), job, () => jobParts(job));
  const protection = protectionOf(status, group.name, wall_s);
  show(part("protection"), protection, () => protectionParts(group.name, protection));
  const facts = details(group);
  const lines = () => facts.map((fact) => element("p", fact, "small"));
  show(part("details"), facts, () => [folded(`${group.name} details`, "Epoch, lease, votes and fencing", ...lines())]);
  return card;
}

// In Redis, `sync` restricts which replica is promoted. No write waits for one.
function subtitleOf({ engine, durability }) {
  if (engine === "service") return engine;
  return `${engine} · ${durability} ${engine === "redis" && durability === "sync" ? "durability" : "replication"}`;
}

function candidateText(group) {
  const [first, ...rest] = group.heirs;
  if (group.readiness?.sentence) return `${group.readiness.sentence}.${rest.length ? ` Next in line: ${rest.join(", ")}.` : ""}`;
  const others = rest.length ? ` (then ${rest.join(", ")})` : "";
  return `Failover candidate: ${first}${others}`;
}

function problems(group) {
  const messages = [];
  const wait = group.sync_wait;
  if (wait?.is_indefinite) {
    messages.push(`Commits have been waiting for ${wait.standbys.join(" or ") || "a synchronous standby"} for ${lasting(wait.silent_s)}.`);
  } else if (wait) messages.push(`No response from synchronous standby ${wait.standbys.join(", ")} for ${lasting(wait.silent_s)}.`);
  for (const name of group.left_out ?? [])
    messages.push(`${name} was assumed down in a recovery, and does not vote until its agent is back.`);
  return [...messages, ...(group.problems ?? []).map((problem) => `${problem}.`)];
}

function buttons(group) {
  const requestButton = (kind, label) => {
    const result = button(label, () => askFor(kind, group));
    result.setAttribute("aria-label", `${label} ${group.name}`);
    return result;
  };
  const pause = group.sentinels.length ? null : group.paused ? requestButton("resume", "Resume…") : requestButton("pause", "Pause…");
  const canSwitch = !group.paused && (!group.sentinels.length || group.failover_possible);
  return [canSwitch ? requestButton("switchover", "Switch over…") : null, pause];
}

function details(group) {
  const requests = group.intents.map((intent) => (
    `pending ${intent.kind}${intent.node ? ` to ${intent.node}` : ""}, requested by ${intent.who}: ${intent.why}`
  ));
  const facts = group.sentinels.length ? group.sentinels.map(sentinel) : safeguards(group);
  return [`${group.sentence} (state: ${group.situation})`, `epoch ${group.epoch ?? "–"}`, ...facts, ...requests];
}

function sentinel(peer) {
  return `Sentinel ${peer.name}${peer.tilted ? " in TILT" : ""} ${peer.answers ? `reports master ${peer.master}` : "is unreachable"}`;
}

function safeguards(group) {
  const { failsafe, fences } = group;
  const failsafeNote = failsafe.active ? ` in failsafe mode (${failsafe.promises} acknowledgements, ${failsafe.needed} required)` : "";
  const kernelNote = fences.kernel_problem ? ` (no kernel fence: ${fences.kernel_problem})` : "";
  const syncSet = group.sync_set === null ? "" : `sync set: ${group.sync_set.join(", ") || "empty"}`;
  const notes = [syncSet, group.durability_note].filter(Boolean).join("; ");
  return [
    group.lease_remaining_s === null ? "this node does not hold the lease" : `this node holds the lease${failsafeNote}`,
    notes ? `${group.durability} (${notes})` : group.durability,
    `failover votes ${group.votes.filter((vote) => vote.counts).length} of ${group.votes_needed ?? "–"} required`,
    `fencing ${fences.standing.join(", ") || "none"}${kernelNote}`,
    ...(failsafe.absence ? [`failsafe mode unavailable (${failsafe.absence})`] : []),
  ];
}
