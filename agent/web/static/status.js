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
import { refreshOverview } from "./overview.js";
import { asking, showRemediations } from "./remediations.js";

const KEPT_MS = 10000; // the minimum interval between requests that the agent passes on to the coordinator
const TIMES = 3; // how often the history is fetched in quick succession after a change
const histories = new Map();
const runs = { at: 0, entries: [] };
const times = document.getElementById("times");
let answeredAt = null;
let last = null;
let silence = "";

// The history is written shortly after the event, so it counts as complete only after several fetches.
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
  if (last === null) return;
  const pastOf = (group) => histories.get(group.name)?.entries ?? [];
  const verdicts = verdictsOf(last);
  showBanner(verdicts, last, pastOf, asking(runs.entries));
  const groups = verdicts.map((verdict) => verdict.group).filter(Boolean);
  const cards = groups.map((group) => showGroup(group, pastOf(group), last, group === verdicts[0].group));
  arrange(document.getElementById("groups"), cards);
  showRemediations(runs.entries, last.wall_s);
  showChecks(silence ? { ...last, wall_s: last.wall_s + (Date.now() - answeredAt) / 1000 } : last, silence !== "");
  showTraffic(last);
  showGates(last);
  showNode(last);
  if (!silence) showLevel(verdicts);
}

// Old data must never look current.
function showSilence() {
  document.getElementById("silence").hidden = !silence;
  document.body.classList.toggle("old", Boolean(silence));
  if (!silence) return;
  show(document.getElementById("silent"), silence, () => [element("span", `${silence}. `)]);
  const age = answeredAt === null ? "" : `The data below is ${lasting((Date.now() - answeredAt) / 1000)} old.`;
  document.getElementById("age").textContent = age;
  const pages = (last?.others ?? []).map((node) => [node.name, node.page]);
  show(document.getElementById("elsewhere"), pages, () => pages.length ? ["Try another node:", ...pages.map((page) => link(...page))] : []);
  showLevel([{ level: "unknown", sentence: silence }]);
}

function showAll() {
  times.setAttribute("aria-pressed", showsAbsoluteTimes());
  try {
    showStatus();
  } catch (error) { // for example, the agent was replaced by another version
    silence ||= `This page cannot show the agent's status (${error.message}). Reload it`;
  }
  showSilence();
}

// Returns whether to poll again soon. The page never waits for the coordinator, which may be down too.
async function look() {
  try {
    last = await get("/api/v1/status");
    answeredAt = Date.now();
    silence = "";
    refreshOverview(last, showAll);
    showAll();
    Promise.all([...last.groups.map(refreshHistory), refreshRuns()]).then(showAll);
    return !last.groups.every(isTold);
  } catch (error) {
    silence = problemOf(error);
    showAll();
    return true;
  }
}

times.addEventListener("click", () => choose({ times: showsAbsoluteTimes() ? "" : "absolute" }));
document.addEventListener("choice", showAll);
follow(look);
