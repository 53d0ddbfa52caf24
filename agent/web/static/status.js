// Entry point of an agent's web UI. The group in the worst state comes first.

import { element, lasting, LEVELS, show, SYMBOLS, worst } from "./parts.js";
import { follow, get } from "./source.js";
import { refreshReports, showChecks } from "./checks.js";
import { showGates } from "./gates.js";
import { showGroup, verdictOf } from "./group.js";
import { asking, showRemediations } from "./remediations.js";

const KEPT_MS = 10000; // what the coordinator has to be asked for
const TIMES = 3; // that it is asked for soon after a change
const histories = new Map();
const runs = { at: 0, entries: [] };
const rank = (group) => LEVELS.indexOf(verdictOf(group).level);
let answeredAt = null;
let last = null;

// What happened is written a moment after it happened.
const isTold = (group) => histories.get(group.name)?.times >= TIMES;

async function refreshHistory(group) {
  const known = histories.get(group.name) ?? { key: "", at: 0, times: 0, entries: [], isAsked: false };
  const key = `${group.epoch} ${group.paused}`;
  if (known.isAsked || (known.key === key && known.times >= TIMES && Date.now() - known.at < KEPT_MS)) return;
  histories.set(group.name, { ...known, isAsked: true });
  const entries = await get(`/api/v1/history/${encodeURIComponent(group.name)}`).catch(() => known.entries);
  histories.set(group.name, { key, at: Date.now(), times: known.key === key ? known.times + 1 : 1, entries, isAsked: false });
}

async function refreshRuns() {
  if (Date.now() - runs.at < KEPT_MS) return;
  runs.at = Date.now();
  runs.entries = await get("/api/v1/remediations").catch(() => runs.entries);
}

// The worst first: with several groups the others may be below the screen.
const worstFirst = (groups) => [...groups].sort((one, other) => rank(one) - rank(other));

function showGroups(status, asks) {
  const past = (group) => histories.get(group.name)?.entries ?? [];
  const places = worstFirst(status.groups).map((group, number) => showGroup(group, past(group), status.wall_s, number === 0 ? asks : []));
  const groups = document.getElementById("groups");
  const isSame = groups.children.length === places.length && places.every((place, number) => groups.children[number] === place);
  if (!isSame) groups.replaceChildren(...places);
}

function showNode(status) {
  const problems = [...status.state_problems];
  if (!status.coordination.up) problems.unshift(`${status.node} cannot reach the coordinator (${status.coordination.description})`);
  if (status.watchdog && !status.watchdog.alive) problems.unshift("The watchdog is not responding, so this node cannot be the primary");
  const others = status.others.filter((node) => node.version && node.version !== status.version);
  const versions = [`quorate ${status.version}`, ...others.map((node) => `${node.version} on ${node.name}`)].join(", ");
  show(document.getElementById("node"), [status.node, versions, problems], () => [
    ...problems.map((problem) => element("p", `${problem}.`, "bad")),
    element("p", `as seen by ${status.node} · ${versions}`, "small"),
  ]);
}

function showTab(level, sentence) {
  document.title = sentence ? `${SYMBOLS[level]} ${sentence}` : "quorate";
  const icon = document.getElementById("icon");
  const href = `/static/${level}.svg`;
  if (icon.getAttribute("href") !== href) icon.setAttribute("href", href);
}

// A screen reader says each change once, not each second of it.
function announce(status) {
  const place = document.getElementById("said");
  const sorted = worstFirst(status.groups);
  const key = JSON.stringify(sorted.map((group) => [group.name, verdictOf(group).level, verdictOf(group).step, group.writes?.node]));
  if (place.dataset.key === key) return;
  place.dataset.key = key;
  const sentences = sorted.map(verdictOf).flatMap(({ sentence, why, step }) => [sentence, why, step.words]);
  place.textContent = sentences.filter(Boolean).join(". ");
}

function showStatus(status) {
  last = status;
  const asks = asking(runs.entries);
  showGroups(status, asks);
  showRemediations(runs.entries, status.wall_s, status.groups.length ? [] : asks);
  showChecks(status, () => showStatus(last));
  showGates(status);
  showNode(status);
  announce(status);
  const level = worst(status.groups.map((group) => verdictOf(group).level));
  showTab(level, status.groups.map(verdictOf).find((verdict) => verdict.level === level)?.sentence ?? `quorate on ${status.node}`);
}

// What is old is never shown as if it were so now.
function showSilence(problem) {
  document.getElementById("silence").hidden = !problem;
  document.body.classList.toggle("old", Boolean(problem));
  if (!problem) return;
  show(document.getElementById("silent"), problem, () => [element("span", `${problem}. `)]);
  const age = answeredAt === null ? "" : `The data below is ${lasting((Date.now() - answeredAt) / 1000)} old.`;
  document.getElementById("age").textContent = age;
  showTab("unknown", problem);
}

// True: look again soon. What only the coordinator knows holds nothing up: it may be down, too.
async function look() {
  try {
    const status = await get("/api/v1/status");
    answeredAt = Date.now();
    showStatus(status);
    showSilence("");
    Promise.all([...status.groups.map(refreshHistory), refreshRuns(), refreshReports(status)]).then(() => showStatus(last));
    return !status.groups.every(isTold);
  } catch (error) {
    showSilence(error instanceof TypeError || error.name === "TimeoutError" ? "This agent is unreachable" : error.message);
    return true;
  }
}

follow(look);
