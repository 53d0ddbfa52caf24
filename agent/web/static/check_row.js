// One check on one node: its status, key measurements, recent latencies and availability. It expands to the details.

import { button, element, show, symbol, titled, value, within } from "./parts.js";
import { absolute, choose, chosen, phrase } from "./view.js";
import { gauge, lineChart } from "./charts.js";
import { showReport } from "./check_report.js";
import { askToEndSilence, askToSilence } from "./requests.js";
import { availabilityCell, figures, outageList, uptimeSource } from "./uptime.js";
import { chosenPeriod } from "./periods.js";

const LISTED_OUTAGES = 20;
const outageSources = new WeakMap();

export const labelsOf = (row) => Object.entries(row.labels).map((pair) => pair.join("="));

// A browser breaks a long name only at hyphens, and otherwise within a word.
const breakable = (name) => within("strong", null, ...name.split(/(?<=[_.])/).flatMap((word) => [element("wbr"), word]).slice(1));

function emptyRow({ name, page, key }) {
  const cells = ["name", "result", "latency", "availability"].map((className) => element("span", null, className));
  const parts = ["actions", "outages-of", "report"].map((className) => element("div", null, className));
  const details = within("details", "check", within("summary", null, ...cells), ...parts);
  details.dataset.key = key;
  details.addEventListener("toggle", () => {
    const linked = chosen("check") === name ? "" : chosen("check");
    choose(page === null ? { check: details.open ? name : linked } : {});
  });
  return details;
}

// Updates the row's element, or creates it if `existing` is undefined. Each cell is redrawn only if it has changed.
export function showRow(existing, row, uptime) {
  const details = existing ?? emptyRow(row);
  const [name, result, latency, availability] = details.firstChild.children;
  const subject = uptime?.subjects[row.key] ?? null;
  details.dataset.status = row.status;
  show(name, [row.level, row.kind], () => [
    symbol(row.level), breakable(row.name),
    element("span", [row.kind, row.node].filter(Boolean).join(" · "), "small"),
  ]);
  showResult(result, row, subject?.objective ?? []);
  show(latency, [row.latencies_s, row.latency], () => (
    row.latency ? [lineChart(row.latencies_s, row.latency_label), element("b", row.latency)] : []
  ));
  show(availability, subject, () => (subject === null ? [] : availabilityCell(subject, uptime)));
  if (details.open) {
    const [, actions, outages, report] = details.children;
    showActions(actions, row);
    showOutages(outages, row, subject);
    showReport(report, row);
  }
  return details;
}

function showActions(container, row) {
  show(container, [row.can_end_silence, row.seen, row.labels], () => [
    button("Silence…", () => askToSilence(row)),
    row.can_end_silence ? button("End the silence…", () => askToEndSilence(row)) : null,
    ...labelsOf(row).map((label) => element("span", label, "role")),
  ]);
}

function showOutages(container, { name, node }, subject) {
  if (!outageSources.has(container)) outageSources.set(container, uptimeSource());
  const parameters = { period: chosenPeriod().period, name, outages: 10 * LISTED_OUTAGES }; // the same check may run on several nodes
  const report = subject?.outages ? outageSources.get(container).read(parameters, JSON.stringify(subject.figures)).data : null;
  const outages = (report?.outages ?? []).filter((outage) => outage.node === node);
  const isCut = outages.length > LISTED_OUTAGES || report?.omits_outages;
  show(container, [subject, outages], () => subject === null ? [] : [
    element("h3", chosenPeriod().title), within("p", "values", ...figures(subject)),
    ...outageList(outages.slice(0, LISTED_OUTAGES), { withNames: false, isCut }),
  ]);
}

function showResult(container, { state, level, since_wall_s, message, causes, values, silence }, objective) {
  show(container, [phrase(state), level, since_wall_s, message, causes, values, silence, objective], () => [
    within(
      "span", "message",
      titled(element("b", phrase(state), level), since_wall_s === null ? "" : `since ${absolute(since_wall_s)}`), " ",
      element("span", message), ...causes.flatMap((cause) => [" ", element("span", cause, "cause")]),
    ),
    silence ? element("span", silence, "silence") : null,
    within("span", "values", ...objective.map(value), ...values.map(measurement)),
  ]);
}

function measurement(entries) {
  const parts = entries.flatMap(({ text, ratio }) => [" ", ratio === undefined ? null : gauge(ratio), element("b", phrase(text))]);
  return titled(within("span", "value", element("span", entries[0].name), ...parts), entries.map((entry) => entry.help).join(" "));
}
