// One check on one node: its status, key measurements, recent latencies and last 24 hours. It expands to the details.

import { element, show, STATUS_LEVELS, symbol, titled, within } from "./parts.js";
import { absolute, duration, percent } from "./format.js";
import { choose, chosen, since, when } from "./view.js";
import { dayBar, lineChart } from "./charts.js";
import { showReport } from "./check_report.js";
import { inBrief, valuesOf } from "./measurements.js";

function emptyRow({ check, node, key }) {
  const cells = ["name", "result", "latency", "availability"].map((name) => element("span", null, name));
  const details = within("details", "check", within("summary", null, ...cells), element("div", null, "report"));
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
  const level = STATUS_LEVELS[status] ?? "stale";
  details.dataset.status = status;
  show(name, [level, check.kind], () => [
    symbol(level), element("strong", check.name), element("span", [check.kind, node.node].filter(Boolean).join(" · "), "small"),
  ]);
  showResult(result, row, level, wall_s);
  show(latency, [row.latencies_s, check.latency_s], () => row.latencies_s.length ? [
    lineChart(row.latencies_s, `latency of the last ${row.latencies_s.length} runs, at most ${duration(Math.max(...row.latencies_s))}`),
    element("b", duration(check.latency_s ?? row.latencies_s.at(-1))),
  ] : []);
  const last_s = Math.floor(node.wall_s / row.period_s) * row.period_s;
  const share = row.availability_ratio === null ? "–" : percent(row.availability_ratio, 2);
  show(availability, [row.states, share, last_s], () => row.states ? [
    dayBar(row.states, last_s, row.period_s), titled(element("b", share), "Availability: the share of runs that were healthy or degraded"),
  ] : []);
  if (details.open) showReport(details.lastChild, row, wall_s);
  return details;
}

function silenceTag({ until_wall_s, window, who, why }) {
  const origin = window ? `Maintenance window ${window}` : [`By ${who}`, why].filter(Boolean).join(": ");
  return titled(element("span", `silenced until ${absolute(until_wall_s)}`, "role"), origin);
}

// A stale row has no measurements, because they would look current.
function showResult(container, { check, node, status, silence }, level, wall_s) {
  const isStale = status === "stale";
  const values = isStale ? [] : valuesOf(check.measurements, node.measurements, wall_s);
  const sinceText = check.since_wall_s === null ? "" : ` ${since(check.since_wall_s, wall_s)}`;
  const state = isStale ? `stale, updated ${when(node.wall_s, wall_s)}` : status + (status === "healthy" ? "" : sinceText);
  const message = isStale ? `last result: ${check.status}` : check.sentence;
  const causes = isStale ? [] : check.causes;
  show(container, [state, message, causes, values, silence], () => [
    within(
      "span", "message",
      titled(element("b", state, level), check.since_wall_s === null || isStale ? "" : `since ${absolute(check.since_wall_s)}`), " ",
      element("span", message), ...causes.flatMap((cause) => [" ", element("span", cause, "cause")]),
      ...(silence === null ? [] : [" ", silenceTag(silence)]),
    ),
    values.length ? within("span", "values", ...inBrief(values)) : null,
  ]);
}
