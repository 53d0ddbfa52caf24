// Entry point of an agent's web UI.

import { arrange, element, link, show } from "./parts.js";
import { lasting } from "./format.js";
import { choose, showsAbsoluteTimes } from "./view.js";
import { follow, get, problemOf } from "./source.js";
import { showBanner, showLevel, verdictsOf } from "./banner.js";
import { showChecks } from "./checks.js";
import { showGates } from "./gates.js";
import { showGroup } from "./group.js";
import { showTraffic } from "./traffic.js";
import { showUptime } from "./uptime.js";
import { refreshOverview } from "./overview.js";
import { asking, showRemediations } from "./remediations.js";

const CACHE_MS = 10000; // the minimum interval between requests that the agent passes on to the coordinator
const HISTORY_FETCHES = 3; // how often the history is fetched in quick succession after a change
const histories = new Map();
const runs = { at: 0, entries: [] };
const timesButton = document.getElementById("times");
let lastResponseAt = null;
let lastStatus = null;
let connectionError = "";

// The history is written shortly after the event, so it counts as complete only after several fetches.
const isHistoryComplete = (group) => histories.get(group.name)?.times >= HISTORY_FETCHES;

async function refreshHistory(group) {
  const cached = histories.get(group.name) ?? { key: "", at: 0, times: 0, entries: [], isAsked: false };
  const key = `${group.epoch} ${group.paused}`;
  if (cached.isAsked || (cached.key === key && cached.times >= HISTORY_FETCHES && Date.now() - cached.at < CACHE_MS)) return;
  histories.set(group.name, { ...cached, isAsked: true });
  const entries = await get(`/api/v1/history/${encodeURIComponent(group.name)}`).catch(() => cached.entries);
  histories.set(group.name, { key, at: Date.now(), times: cached.key === key ? cached.times + 1 : 1, entries, isAsked: false });
}

async function refreshRuns() {
  if (Date.now() - runs.at < CACHE_MS) return;
  runs.at = Date.now();
  runs.entries = await get("/api/v1/remediations").catch(() => runs.entries);
}

function showNode(status) {
  const problems = [...status.state_problems];
  if (!status.coordination.up) problems.unshift(`${status.node} cannot reach the coordinator (${status.coordination.description})`);
  if (status.watchdog && !status.watchdog.alive) problems.unshift("The watchdog is not responding, so this node cannot be the primary");
  const others = status.others.filter((node) => node.version && node.version !== status.version);
  const versions = [`quorate ${status.version}`, ...others.map((node) => `${node.version} on ${node.name}`)].join(", ");
  document.getElementById("here").textContent = status.node;
  show(document.getElementById("node-problems"), problems, () => problems.map((problem) => element("p", `${problem}.`, "notice bad")));
  show(document.getElementById("node"), [status.node, versions], () => [
    `As seen by ${status.node} · ${versions} · times in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`,
  ]);
}

function showStatus() {
  if (lastStatus === null) return;
  const historyOf = (group) => histories.get(group.name)?.entries ?? [];
  const verdicts = verdictsOf(lastStatus);
  showBanner(verdicts, lastStatus, historyOf, asking(runs.entries));
  const groups = verdicts.map((verdict) => verdict.group).filter(Boolean);
  const cards = groups.map((group) => showGroup(group, historyOf(group), lastStatus, group === verdicts[0].group));
  arrange(document.getElementById("groups"), cards);
  showRemediations(runs.entries, lastStatus.wall_s);
  showChecks(
    connectionError ? { ...lastStatus, wall_s: lastStatus.wall_s + (Date.now() - lastResponseAt) / 1000 } : lastStatus,
    connectionError !== "",
    showUptime(lastStatus),
  );
  showTraffic(lastStatus);
  showGates(lastStatus);
  showNode(lastStatus);
  if (!connectionError) showLevel(verdicts, lastStatus);
}

// Old data must never look current.
function showConnectionError() {
  document.getElementById("silence").hidden = !connectionError;
  document.body.classList.toggle("old", Boolean(connectionError));
  if (!connectionError) return;
  show(document.getElementById("silent"), connectionError, () => [element("span", `${connectionError}. `)]);
  const age = lastResponseAt === null ? "" : `The data below is ${lasting((Date.now() - lastResponseAt) / 1000)} old.`;
  document.getElementById("age").textContent = age;
  const pages = (lastStatus?.others ?? []).filter((node) => node.page).map((node) => [node.name, node.page]);
  show(document.getElementById("elsewhere"), pages, () => pages.length ? ["Try another node:", ...pages.map((page) => link(...page))] : []);
  showLevel([{ level: "unknown", sentence: connectionError }]);
}

function showAll() {
  timesButton.setAttribute("aria-pressed", showsAbsoluteTimes());
  try {
    showStatus();
  } catch (error) { // for example, the agent was replaced by another version
    connectionError ||= `This page cannot show the agent's status (${error.message}). Reload it`;
  }
  showConnectionError();
}

// Returns whether to poll again soon. The page never waits for the coordinator, which may be down too.
async function refresh() {
  try {
    lastStatus = await get("/api/v1/status");
    lastResponseAt = Date.now();
    connectionError = "";
    refreshOverview(lastStatus, showAll);
    showAll();
    Promise.all([...lastStatus.groups.map(refreshHistory), refreshRuns()]).then(showAll);
    return !lastStatus.groups.every(isHistoryComplete);
  } catch (error) {
    connectionError = problemOf(error);
    showAll();
    return true;
  }
}

timesButton.addEventListener("click", () => choose({ times: showsAbsoluteTimes() ? "" : "absolute" }));
document.addEventListener("choice", showAll);
follow(refresh);
