// Availability in the chosen period: the card with the groups and the latest outages, and the parts that a check's row shares with it.

import { byId, element, folded, link, show, titled, value, within } from "./parts.js";
import { absolute, choose, chosen } from "./view.js";
import { periodBar } from "./charts.js";
import { chosenPeriod, dateOf, PERIODS } from "./periods.js";
import { Source } from "./source.js";

const LATEST_OUTAGES = 20;
export const uptimeSource = () => new Source("uptime", { refresh_ms: 30000, min_interval_ms: 3000 });
const source = uptimeSource();

function readReport(version) {
  const { period, bars } = chosenPeriod();
  return source.read({ period, bars, outages: LATEST_OUTAGES }, version);
}

// Draws the card, and returns the report, or null until it has arrived.
export function showUptime(status) {
  const { data, problem, isOld } = readReport(JSON.stringify([status.checks_version, status.groups.map(({ seen, level }) => [seen, level])]));
  const report = isOld ? null : data;
  byId("uptime").hidden = !status.has_checks && !status.groups.length && !report?.listed.length;
  showPeriod(chosenPeriod());
  const notes = [problem, ...(report?.notes ?? [])].filter(Boolean);
  show(byId("uptime-notes"), notes, () => notes.map((note) => element("p", `${note}.`, "notice fair")));
  const listed = (report?.listed ?? []).map((entry) => ({ ...entry, subject: report.subjects[entry.key] }));
  show(byId("uptime-subjects"), listed, () => listed.map((entry) => subjectLine(entry, report)));
  show(byId("uptime-outages"), [report?.outages, report?.outages_title], () => report === null ? [] : [outagesPart(report)]);
  return report;
}

function showPeriod({ name, title, period }) {
  byId("period").value = name;
  byId("period-title").textContent = title;
  byId("dates").hidden = name !== "dates";
  const formats = [["CSV", { format: "csv" }, "availability.csv"], ["Outages as CSV", { format: "outages-csv" }, "outages.csv"]];
  const url = (parameters) => `${location.origin}/api/v1/uptime?${new URLSearchParams({ period, ...parameters })}`;
  show(byId("downloads"), period, () => [...formats, ["JSON", { outages: 10000 }, "availability.json"]].map(
    ([text, parameters, download]) => Object.assign(link(text, url(parameters)), { download }),
  ));
}

function subjectLine({ name, what, subject }, report) {
  return within(
    "li", null,
    within("span", null, element("strong", name), " ", element("span", what, "small")),
    within("span", "values", ...figures(subject)),
    within("span", "availability", ...availabilityCell(subject, report)),
  );
}

function outagesPart({ outages, outages_title, omits_outages }) {
  if (!outages_title) return element("p", "No outage was recorded in this period.", "small");
  return folded("outages", outages_title, ...outageList(outages, { withNames: true, isCut: omits_outages }));
}

export function outageList(outages, { withNames, isCut }) {
  const line = ({ start_wall_s, length, name, node, cause }) => within(
    "li", null,
    element("time", absolute(start_wall_s)), element("b", length),
    withNames ? element("strong", [name, node].filter(Boolean).join(" on ")) : null, element("span", cause),
  );
  const more = isCut ? [element("p", "Older outages are not listed. The CSV file has the newest 10,000.", "small")] : [];
  return [within("ol", "lines outages", ...outages.map(line)), ...more];
}

export function availabilityCell({ availability, observed, bars, bars_label }, { start_wall_s, end_wall_s }) {
  const share = within("b", null, availability, observed ? element("small", observed) : null);
  return [periodBar(bars, bars_label, start_wall_s, end_wall_s), titled(share, "Availability in the observed time")];
}

export const figures = (subject) => [...subject.objective, ...subject.figures].map(value);

const chooseDates = () => byId("from").value && byId("to").value && choose({ period: `${byId("from").value}..${byId("to").value}` });
const today_s = Date.now() / 1000;
[byId("from").value, byId("to").value] = chosenPeriod().name === "dates" ? chosen("period").split("..") : [today_s - 6 * 86400, today_s].map(dateOf);
byId("period").append(...Object.entries(PERIODS).map(([name, { title }]) => new Option(title, name)), new Option("Dates…", "dates"));
byId("period").addEventListener("change", ({ target }) => (target.value === "dates" ? chooseDates() : choose({ period: target.value })));
byId("dates").addEventListener("change", chooseDates);
readReport(null); // the first request does not wait for the status
