// Entry point of an agent's web UI. The agent supplies every figure, verdict and sentence (agent/web/views), and the scripts lay them out.

import { arrange, byId, element, link, show } from "./parts.js";
import { absolute, choose, showsAbsoluteTimes } from "./view.js";
import { follow, readStatus } from "./source.js";
import { showBanner, showLevel } from "./banner.js";
import { historyOf } from "./changes.js";
import { showChecks } from "./checks.js";
import { showGates } from "./gates.js";
import { showGroup } from "./group.js";
import { showTraffic } from "./traffic.js";
import { showUptime } from "./uptime.js";
import { showRemediations } from "./remediations.js";

let lastResponseAt = null;
let status = null;
let connectionError = "";

function showNode({ node, versions, problems }) {
  byId("here").textContent = node;
  show(byId("node-problems"), problems, () => problems.map((problem) => element("p", `${problem}.`, "notice bad")));
  show(byId("node"), [node, versions], () => [
    `As seen by ${node} · ${versions} · times in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`,
  ]);
}

function showStatus() {
  const histories = new Map(status.groups.map((group) => [group.name, historyOf(group)]));
  showBanner(status.banner, histories);
  arrange(byId("groups"), status.groups.map((group) => showGroup(group, histories.get(group.name))));
  showRemediations(status);
  showChecks(status, showUptime(status));
  showTraffic(status.traffic);
  showGates(status);
  showNode(status);
  showLevel(status.banner.level, status.banner.title);
}

// Without an answer nothing is known, so the last status is hidden unless the reader asks for it.
function showConnectionError() {
  byId("offline").hidden = !connectionError;
  document.querySelector("main").classList.toggle("old", Boolean(connectionError));
  byId("outdated").hidden = status === null;
  if (!connectionError) {
    byId("outdated").setAttribute("aria-pressed", false);
    return;
  }
  show(byId("cause"), connectionError, () => [`The status is unknown. ${connectionError}.`]);
  show(byId("outdated"), lastResponseAt, () => [`Show the outdated status of ${absolute(lastResponseAt / 1000)}`]);
  const pages = status?.pages ?? [];
  show(byId("elsewhere"), pages, () => pages.length ? ["Try another node:", ...pages.map((page) => link(...page))] : []);
  show(byId("said"), null, () => []);
  showLevel("unknown", connectionError);
}

function showAll() {
  byId("times").setAttribute("aria-pressed", showsAbsoluteTimes());
  try {
    if (status !== null && !connectionError) showStatus();
  } catch (error) { // for example, the agent was replaced by another version
    connectionError = `This page cannot show the agent's status (${error.message}). Reload it`;
  }
  showConnectionError();
}

const ADVICE = { 401: "Reload the page to sign in again", 403: "Sign in with another token", 404: "The agent may be older. Reload the page" };

// The page never waits for the coordinator, which may be down too.
async function refresh() {
  try {
    status = await readStatus();
    lastResponseAt = Date.now();
    connectionError = "";
  } catch (error) {
    connectionError = error.status in ADVICE ? `The agent has refused this page (${error.message}). ${ADVICE[error.status]}` : error.message;
  }
  showAll();
  return Boolean(connectionError);
}

byId("times").addEventListener("click", () => choose({ times: showsAbsoluteTimes() ? "" : "absolute" }));
byId("outdated").addEventListener("click", ({ target }) => target.setAttribute("aria-pressed", target.ariaPressed !== "true"));
document.addEventListener("redraw", showAll);
follow(refresh);
