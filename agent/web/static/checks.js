// The checks of all nodes: those that are not healthy, then a count of the rest. A local check expands to its recent runs and last log.

import { element, folded, lasting, section, SYMBOLS, symbol, within } from "./parts.js";
import { get } from "./source.js";

const LEVELS = { healthy: "good", degraded: "fair", unhealthy: "bad", unknown: "unknown" };
const SILENT_S = 30;
const FIRST = 5; // of those that are not healthy; the others' runs are there when somebody unfolds them
const reports = new Map();
const opened = new Set();

export async function refreshReports(status) {
  const known = new Set(status.checks.map((check) => check.name));
  for (const name of [...reports.keys()].filter((one) => !known.has(one))) reports.delete(name);
  const ill = status.checks.filter((check) => check.status !== "healthy").slice(0, FIRST);
  const seen = status.checks.filter((check) => ill.includes(check) || opened.has(check.name));
  const old = seen.filter((check) => reports.get(check.name)?.check.last_run_wall_s !== check.last_run_wall_s);
  await Promise.all(old.map((check) => refreshReport(check.name)));
}

async function refreshReport(name) {
  const report = await get(`/api/v1/checks/${encodeURIComponent(name)}`).catch(() => null);
  if (report !== null) reports.set(name, report);
}

export function showChecks(status, again) {
  const ill = status.checks.filter((check) => check.status !== "healthy").map((check) => rowOf(check, status));
  const told = (node) => node.checks.map((check) => ({ ...check, node: node.name, page: node.page, lasts: lasting(check.for_s) }));
  const there = status.others.flatMap(told);
  const well = status.checks.filter((check) => check.status === "healthy").map((check) => rowOf(check, status));
  const reporting = status.others.filter((node) => node.heard_s !== null && node.heard_s <= SILENT_S);
  const silent = status.others.filter((node) => !reporting.includes(node)).map((node) => node.name);
  const healthy = well.length + reporting.reduce((sum, node) => sum + node.healthy_checks, 0);
  const nodes = reporting.length ? `${reporting.length + 1} nodes` : status.node;
  const words = `${healthy} healthy${status.others.length ? ` on ${nodes}` : ""}`;
  const isEmpty = !status.checks.length && !there.length && !healthy;
  const rows = (of) => of.map((row) => within("li", null, own(row, again)));
  section("checks", isEmpty ? null : { ill, there, well, words, silent }, () => [
    element("h2", "Checks"),
    within("ul", "lines", ...rows(ill), ...there.map((row) => within("li", null, ...line(row)))),
    silent.length ? element("p", `No recent check results from ${silent.join(", ")}.`, "fair") : null,
    well.length ? folded("healthy checks", words, within("ul", "lines", ...rows(well))) : element("p", words),
  ]);
}

function rowOf(check, status) {
  const since = check.since_wall_s === null ? "" : lasting(Math.max(0, status.wall_s - check.since_wall_s));
  const { name, status: is, sentence } = check;
  return { name, status: is, sentence, node: status.others.length ? status.node : "", lasts: since, report: reports.get(name) ?? null };
}

function line(row) {
  const level = LEVELS[row.status] ?? "unknown";
  const node = row.page ? element("a", `on ${row.node}`, "small") : row.node ? element("span", `on ${row.node}`, "small") : null;
  if (row.page) node.href = row.page;
  return [
    symbol(level), element("strong", row.name), node, element("span", `${row.status}${row.lasts ? ` for ${row.lasts}` : ""}`, level),
    element("span", row.sentence, "small"),
  ].filter((part) => part !== null);
}

// One of this very node: it unfolds to what the last run did.
function own(row, again) {
  const parts = [...line(row), ...(row.report ? [bars(row.report.runs)] : [])];
  const head = within("summary", null, ...parts.flatMap((part) => [part, " "])); // else who hears or copies it has the words in one
  const made = folded(`check ${row.name}`, head, ...(row.report ? told(row.report) : [element("p", "loading", "small")]));
  made.addEventListener("toggle", () => {
    if (!made.open) opened.delete(row.name);
    else if (!opened.has(row.name)) {
      opened.add(row.name);
      refreshReport(row.name).then(again);
    }
  });
  return made;
}

function told({ check, log, facts }) {
  const took = check.latency_s === null ? "" : `, took ${check.latency_s.toFixed(3)} s`;
  const every = check.every_s === null ? "" : `, runs every ${check.every_s} s`;
  const list = within("dl", null, ...Object.entries(facts).flatMap(([name, value]) => [element("dt", name), element("dd", value)]));
  return [
    element("p", `${check.kind}, ${check.level}${every}${took}`, "small"),
    log.length ? within("ol", "log", ...log.map((step) => element("li", step))) : null,
    list.childElementCount ? list : null,
  ].filter((part) => part !== null);
}

// The last runs, the newest on the right: as high as they took long, those that failed over the whole height.
function bars(runs) {
  const longest = Math.max(...runs.map((run) => run.latency_s), 0.001);
  const made = within("span", "bars", ...runs.map((run) => {
    const bar = element("span", null, LEVELS[run.status] ?? "unknown");
    bar.style.height = run.status === "healthy" ? `${15 + Math.round((run.latency_s / longest) * 60)}%` : "100%";
    return bar;
  }));
  const failed = runs.filter((run) => run.status !== "healthy").length;
  made.setAttribute("role", "img");
  made.setAttribute("aria-label", `${failed} of the last ${runs.length} runs were not healthy`);
  return made;
}
