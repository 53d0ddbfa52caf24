// The details of an expanded check. Only its own node has them, so another node's check links to that node's page.

import { element, folded, link, show, titled, within } from "./parts.js";
import { duration } from "./format.js";
import { since, when } from "./view.js";
import { get, problemOf } from "./source.js";
import { lineChart } from "./charts.js";
import { valuesOf, withUnit } from "./measurements.js";

const RETRY_MS = 5000;
const MAX_SENTENCE = 300; // the overview truncates a longer message
const SUFFIXES = [["_wall_s", "timestamp_seconds"], ["_bytes", "bytes"], ["_s", "seconds"], ["_ratio", "ratio"]];
const reportStates = new WeakMap();

export function showReport(container, { check, node }, wall_s) {
  if (node.other !== null && !node.other.page) {
    const text = `The measurements and the log are on ${node.node}. To link to its web UI, set nodes.${node.node}.web_url.`;
    show(container, text, () => [element("p", text)]);
    return;
  }
  if (node.other !== null) {
    const href = `${node.other.page}?${new URLSearchParams({ check: check.name })}`;
    show(container, href, () => [within("p", null, link(`Open the measurements and the log on ${node.node}`, href))]);
    return;
  }
  if (!reportStates.has(container)) reportStates.set(container, { run: undefined, at: 0, report: null, problem: "" });
  const state = reportStates.get(container);
  if (state.run !== check.last_run_wall_s || (state.problem && Date.now() - state.at > RETRY_MS)) {
    Object.assign(state, { run: check.last_run_wall_s, at: Date.now() });
    get(`/api/v1/checks/${encodeURIComponent(check.name)}`)
      .then((report) => ({ report, problem: "" }), (error) => ({ report: null, problem: problemOf(error) }))
      .then((outcome) => draw(container, Object.assign(state, outcome), wall_s));
  }
  draw(container, state, wall_s);
}

function draw(container, { report, problem }, wall_s) {
  if (report === null) {
    show(container, problem, () => [element("p", problem || "Loading", "small")]);
    return;
  }
  const { check, log, day, stale_facts_wall_s } = report;
  const summary = [
    `${check.level} level`, check.severity && `severity ${check.severity}`, check.every_s && `runs every ${check.every_s} s`,
    check.last_run_wall_s && `last run ${when(check.last_run_wall_s, wall_s)}`,
    check.since_wall_s && `${check.status} ${since(check.since_wall_s, wall_s)}`,
  ].filter(Boolean).join(" · ");
  const values = valuesOf(check.measurements, report.measurements, wall_s);
  const facts = Object.entries(report.facts).map(([path, text]) => factOf(path, text, wall_s));
  const isStale = stale_facts_wall_s !== null;
  const title = isStale ? `Stale data, read ${when(stale_facts_wall_s, wall_s)}` : "All data of the last run";
  const fullMessage = check.sentence.length > MAX_SENTENCE ? check.sentence : "";
  show(container, [summary, fullMessage, values, log, day, facts, title], () => [
    within("div", "wide", element("p", fullMessage), element("p", summary, "small")),
    values.length ? within("div", "wide", element("h3", "Measurements"), table(values)) : null,
    day?.latencies_s.some((value) => value !== null) ? latencies(day.latencies_s) : null,
    log.length ? within("div", null, element("h3", "Log of the last run"), steps(log)) : null,
    facts.length ? within("div", `wide facts${isStale ? " outdated" : ""}`, folded("facts", title, table(facts))) : null,
  ]);
}

const steps = (log) => within("ol", "log", ...log.map((step) => element("li", step)));

function table(values) {
  const line = ({ name, text, help }) => titled(within("div", null, element("dt", name), element("dd", text)), help);
  return within("dl", null, ...values.map(line));
}

function latencies(values_s) {
  const title = `Mean latency (highest ${duration(Math.max(...values_s))})`;
  const axis = within("p", "axis small", element("span", "24 hours ago"), element("span", "now"));
  return within("div", null, element("h3", title), lineChart(values_s, title), axis);
}

// Facts are text. By convention their names end with their unit.
function factOf(path, text, wall_s) {
  const isNumber = /^-?\d+(\.\d+)?(e[-+]?\d+)?$/.test(text);
  const [suffix, unit] = (isNumber && SUFFIXES.find(([ending]) => path.endsWith(ending))) || ["", null];
  const name = path.slice(0, path.length - suffix.length).replaceAll("_", " ").replaceAll(".", " › ");
  if (/lsn$/.test(path) && /^\d+$/.test(text)) return { name, text: lsn(BigInt(text)), help: path };
  return { name, text: unit === null ? text : withUnit(Number(text), unit, wall_s), help: path };
}

const lsn = (position) => [position >> 32n, position & 0xffffffffn].map((half) => half.toString(16).toUpperCase()).join("/");
