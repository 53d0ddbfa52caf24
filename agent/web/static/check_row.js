// One check on one node: its status, key measurements, recent latencies and availability. It expands to the details.

import { button, element, show, STATUS_LEVELS, symbol, titled, within } from "./parts.js";
import { absolute, duration } from "./format.js";
import { choose, chosen, since, when } from "./view.js";
import { lineChart } from "./charts.js";
import { showReport } from "./check_report.js";
import { inBrief, valuesOf } from "./measurements.js";
import { askToEndSilence, askToSilence } from "./order.js";
import { availabilityCell, figures, objectiveFigures, outageList } from "./uptime.js";
import { chosenPeriod, UptimeSource } from "./uptime_source.js";

const LISTED_OUTAGES = 20;
const outageSources = new WeakMap();

function emptyRow({ check, node, key }) {
  const cells = ["name", "result", "latency", "availability"].map((name) => element("span", null, name));
  const details = within("details", "check", within("summary", null, ...cells), ...["actions", "outages-of", "report"].map(
    (name) => element("div", null, name),
  ));
  details.dataset.key = key;
  details.addEventListener("toggle", () => {
    const linked = chosen("check") === check.name ? "" : chosen("check");
    choose(node.other === null ? { check: details.open ? check.name : linked } : {});
  });
  return details;
}

// Updates the row's element, or creates it if `existing` is undefined. Each cell is redrawn only if it has changed.
export function showRow(existing, row, wall_s) {
  const details = existing ?? emptyRow(row);
  const [name, result, latency, availability] = details.firstChild.children;
  const { check, node, status } = row;
  const level = STATUS_LEVELS[status] ?? status;
  details.dataset.status = status;
  show(name, [level, check.kind], () => [
    symbol(level), element("strong", check.name), element("span", [check.kind, node.node].filter(Boolean).join(" · "), "small"),
  ]);
  showResult(result, row, level, wall_s);
  show(latency, [row.latencies_s, check.latency_s], () => row.latencies_s.length ? [
    lineChart(row.latencies_s, `latency of the last ${row.latencies_s.length} runs, at most ${duration(Math.max(...row.latencies_s))}`),
    element("b", duration(check.latency_s ?? row.latencies_s.at(-1))),
  ] : []);
  show(availability, row.figures, () => (row.figures === null ? [] : availabilityCell(row.figures, row.uptime)));
  if (details.open) {
    const [, actions, outages, report] = details.children;
    showActions(actions, row);
    showOutages(outages, row);
    showReport(report, row, wall_s);
  }
  return details;
}

// A maintenance window cannot be ended.
function showActions(container, { check, silence }) {
  const canEnd = silence !== null && !silence.window;
  const labels = Object.entries(check.labels ?? {}).map((pair) => pair.join("="));
  show(container, [canEnd, labels], () => [
    button("Silence…", () => askToSilence(check.name)),
    canEnd ? button("End the silence…", () => askToEndSilence(check.name)) : null,
    ...labels.map((label) => element("span", label, "role")),
  ]);
}

function showOutages(container, { check, node, figures: subject }) {
  if (!outageSources.has(container)) outageSources.set(container, new UptimeSource());
  const parameters = { name: check.name, outages: 10 * LISTED_OUTAGES }; // the same check may run on several nodes
  const report = subject?.outages ? outageSources.get(container).read(parameters, `${subject.outages} ${check.status}`).report : null;
  const outages = (report?.outages ?? []).filter((outage) => outage.node === node.node);
  const list = { outages: outages.slice(0, LISTED_OUTAGES), omitted_outages: outages.length > LISTED_OUTAGES || report?.omitted_outages };
  show(container, [subject, list], () => subject === null ? [] : [
    element("h3", chosenPeriod().title), within("p", "values", ...figures(subject)), ...outageList(list, { withNames: false }),
  ]);
}

function silenceTag({ until_wall_s, window, who, why }) {
  const origin = window ? `Maintenance window ${window}` : [`By ${who}`, why].filter(Boolean).join(": ");
  return titled(element("span", `silenced until ${absolute(until_wall_s)}`, "role"), origin);
}

// A stale row has no measurements, because they would look current.
function showResult(container, { check, node, status, silence, figures: subject }, level, wall_s) {
  const isStale = status === "stale";
  const values = isStale ? [] : valuesOf(check.measurements, node.measurements, wall_s);
  const sinceText = check.since_wall_s === null ? "" : ` ${since(check.since_wall_s, wall_s)}`;
  const state = isStale ? `stale, updated ${when(node.wall_s, wall_s)}` : check.status + (status === "healthy" ? "" : sinceText);
  const message = isStale ? `last result: ${check.status}` : check.sentence;
  const causes = isStale ? [] : check.causes;
  show(container, [state, message, causes, values, silence, subject?.objective], () => [
    within(
      "span", "message",
      titled(element("b", state, level), check.since_wall_s === null || isStale ? "" : `since ${absolute(check.since_wall_s)}`), " ",
      element("span", message), ...causes.flatMap((cause) => [" ", element("span", cause, "cause")]),
      ...(silence === null ? [] : [" ", silenceTag(silence)]),
    ),
    within("span", "values", ...objectiveFigures(subject ?? {}), ...inBrief(values)),
  ]);
}
