// Fetches the checks of all nodes, and turns them into one list with the problems first.

import { get, problemOf } from "./source.js";

const REFRESH_MS = 4500; // the agent signals every 5 s
const MIN_INTERVAL_MS = 1000;
const RETRIES = 5; // other nodes publish their checks only after the first request, and a change only after a delay
export const STATUSES = ["unhealthy", "degraded", "unknown", "stale", "silenced", "healthy"];
export const byName = new Intl.Collator("en", { numeric: true }).compare;
const state = { overview: null, problem: "", at: 0, key: null, retries: 0, isBusy: false, timer: null };

// The first request does not wait for the status document.
let initialRequest = document.hidden ? null : get("/api/v1/overview").catch(() => null);
setTimeout(() => (initialRequest = null), REFRESH_MS);

// Returns the failing checks of all nodes as a string, for comparison.
function failingKey(nodes) {
  const failing = (checks) => checks.filter((check) => check.status !== "healthy");
  return nodes.flatMap(([node, checks]) => failing(checks).map((check) => `${node}/${check.name} ${check.status}`)).sort().join();
}

// Fetches the overview if a status has changed or it is due, at most once a second, and then calls `onLoaded`.
export function refreshOverview(status, onLoaded) {
  const key = failingKey([[status.node, status.checks], ...status.others.map((node) => [node.name, node.checks])]);
  if (key !== state.key || Date.now() - state.at > 4 * REFRESH_MS) state.retries = RETRIES;
  else if (Date.now() - state.at < REFRESH_MS) return;
  state.key = key;
  schedule(onLoaded);
}

function isUpToDate({ nodes }) {
  const key = failingKey(nodes.map((node) => [node.node, node.checks.map((entry) => entry.check)]));
  return key === state.key && nodes.every((node) => node.is_current);
}

function schedule(onLoaded) {
  clearTimeout(state.timer);
  const wait_ms = state.isBusy ? MIN_INTERVAL_MS : Math.min(MIN_INTERVAL_MS, Math.max(0, state.at + MIN_INTERVAL_MS - Date.now()));
  state.timer = setTimeout(() => (state.isBusy ? schedule(onLoaded) : load(onLoaded)), wait_ms);
}

async function load(onLoaded) {
  if (document.hidden) {
    state.key = null;
    return;
  }
  Object.assign(state, { isBusy: true, at: Date.now() });
  try {
    Object.assign(state, { overview: (await initialRequest) ?? (await get("/api/v1/overview")), problem: "" });
  } catch (error) {
    state.problem = problemOf(error);
  }
  initialRequest = null;
  state.isBusy = false;
  state.retries -= 1;
  if (state.retries > 0 && (state.overview === null || !isUpToDate(state.overview))) schedule(onLoaded);
  onLoaded();
}

// Returns `rows`, one for each check on each node, and `nodes`, each node's report, with `is_current` false if its rows are stale.
export function overviewOf(status, isOffline) {
  const { overview } = state;
  const others = new Map(status.others.map((node) => [node.name, node]));
  const configured = (overview?.nodes ?? []).filter((node) => node.node === status.node || others.has(node.node));
  const nodes = configured.map((node) => {
    const other = others.get(node.node) ?? null;
    const isSilent = other !== null && other.silent_s !== null;
    return { ...node, other, isSilent, is_current: node.is_current && !isSilent && !isOffline && !state.problem };
  });
  const rows = nodes.flatMap((node) => rowsOf(node, status));
  rows.sort((a, other) => a.rank - other.rank || byName(a.check.name, other.check.name) || byName(a.node.node, other.node.node));
  return { rows, nodes, problem: state.problem || (overview?.problem ?? ""), isLoaded: overview !== null };
}

// The status document names another node's failing checks sooner than the overview, and also if that node publishes none.
function rowsOf(node, status) {
  const failing = new Map((node.other === null || node.isSilent ? [] : node.other.checks).map((check) => [check.name, check]));
  const listed = new Set(node.checks.map((entry) => entry.check.name));
  const absent = [...failing.keys()].filter((name) => !listed.has(name)).map((name) => (
    { check: { name, kind: "", latency_s: null }, latencies_s: [] }
  ));
  return [...node.checks, ...absent].map((entry) => {
    const report = failing.get(entry.check.name);
    const isNewer = report !== undefined && (!node.is_current || report.status !== entry.check.status);
    const check = isNewer ? { ...entry.check, ...report, since_wall_s: status.wall_s - report.for_s, measurements: [] } : entry.check;
    const silence = status.silences?.find((candidate) => candidate.check === check.name) ?? null;
    const ownStatus = silence !== null && check.status !== "healthy" ? "silenced" : check.status;
    const displayStatus = node.is_current || isNewer ? ownStatus : "stale";
    // The stale rows of a node that still reports come last, because it will publish them soon.
    const rank = displayStatus === "stale" && !node.isSilent ? STATUSES.length : STATUSES.indexOf(displayStatus);
    return { ...entry, check, node, silence, status: displayStatus, rank, key: `${node.node}/${check.name}` };
  });
}
