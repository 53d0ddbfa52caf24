// Availability in the chosen period: the card with the groups and the latest outages, and the parts that a check's row shares with it.

import { element, folded, link, show, titled, within } from "./parts.js";
import { absolute, counted, percent, precisely } from "./format.js";
import { choose, chosen } from "./view.js";
import { periodBar } from "./charts.js";
import { chosenPeriod, dateOf, PERIODS, uptimePath, UptimeSource } from "./uptime_source.js";

const LATEST_OUTAGES = 20;
const OBJECTIVE_LEVELS = { met: "good", missed: "bad", undecided: "unknown" };
const OBJECTIVE_HELP = "An objective is undecided while the time that was not observed, or the rest of the period, could change the result";
const source = new UptimeSource();
const byId = (id) => document.getElementById(id);
const readReport = (version) => source.read({ bars: chosenPeriod().bars, outages: LATEST_OUTAGES }, version);

// Draws the card, and returns the report, or null until it has arrived.
export function showUptime(status) {
  const period = chosenPeriod();
  const states = [status, ...status.others].flatMap((node) => node.checks.map((check) => check.status));
  const version = JSON.stringify([states, status.groups.map((group) => [group.epoch, group.writes?.taken]), status.silences?.length]);
  const { report, problem } = readReport(version);
  byId("uptime").hidden = !status.checks.length && !status.groups.length && !report?.subjects.length;
  showPeriod(period);
  const notes = [problem, ...(report?.problems ?? []).map((text) => `The figures may be incomplete. ${text}`)].filter(Boolean);
  show(byId("uptime-notes"), notes, () => notes.map((note) => element("p", `${note}.`, "notice fair")));
  const listed = (report?.subjects ?? []).filter((subject) => subject.kind === "group" || subject.objective?.state === "missed");
  const services = status.groups.filter((group) => group.engine === "service").map((group) => group.name);
  const line = (subject) => subjectLine(subject, report, services.includes(subject.name));
  show(byId("uptime-subjects"), [listed, services], () => listed.slice(0, LATEST_OUTAGES).map(line));
  show(byId("uptime-outages"), [report?.outages, report?.omitted_outages], () => report === null ? [] : [outagesPart(report)]);
  return report;
}

function showPeriod({ name, title, period }) {
  byId("period").value = name;
  byId("period-title").textContent = title;
  byId("dates").hidden = name !== "dates";
  const formats = [["CSV", { format: "csv" }, "availability.csv"], ["Outages as CSV", { format: "outages-csv" }, "outages.csv"]];
  show(byId("downloads"), period, () => [...formats, ["JSON", { outages: 10000 }, "availability.json"]].map(
    ([text, parameters, download]) => Object.assign(link(text, location.origin + uptimePath(parameters)), { download }),
  ));
}

function subjectLine(subject, report, isService) {
  const what = subject.kind === "group" ? (isService ? "serves" : "accepts writes") : `on ${subject.node}`;
  return within(
    "li", null,
    within("span", null, element("strong", subject.name), " ", element("span", what, "small")),
    within("span", "values", ...figures(subject)),
    within("span", "availability", ...availabilityCell(subject, report)),
  );
}

function outagesPart(report) {
  const count = report.subjects.reduce((sum, subject) => sum + subject.outages, 0);
  if (!count) return element("p", "No outage was recorded in this period.", "small");
  return folded("outages", counted(count, "outage"), ...outageList(report, { withNames: true }));
}

export function outageList({ outages, omitted_outages }, { withNames }) {
  const line = (outage) => within(
    "li", null,
    element("time", absolute(outage.start_wall_s)),
    element("b", outage.maintenance_s
      ? `${precisely(outage.maintenance_s)}, in a pause`
      : precisely(outage.down_s) + (outage.is_ongoing ? ", ongoing" : "")),
    withNames ? element("strong", [outage.name, outage.node].filter(Boolean).join(" on ")) : null,
    element("span", (outage.count > 1 ? `${outage.count} outages; the longest: ` : "") + (outage.message || outage.cause)),
  );
  const more = omitted_outages ? [element("p", "The CSV file has the newest 10,000 outages.", "small")] : [];
  return [within("ol", "lines outages", ...outages.map(line)), ...more];
}

// The bar and the percentage. Unless nearly all of the period was observed, the percentage says so.
export function availabilityCell(subject, report) {
  const { availability_ratio, available_s, down_s, unknown_s, unobserved_s } = subject;
  const observed_ratio = 1 - unobserved_s / (unobserved_s + available_s + down_s + unknown_s);
  const share = element("b", availability_ratio === null ? "–" : percent(availability_ratio, 2));
  if (availability_ratio !== null && observed_ratio < 0.99) {
    share.append(element("small", `${observed_ratio < 0.01 ? "<1%" : percent(observed_ratio)} seen`));
  }
  return [periodBar(subject.bars, report.start_wall_s, report.end_wall_s), titled(share, "Availability in the observed time")];
}

const value = (name, text, level) => within("span", "value", element("span", name), " ", element("b", text, level));

export function objectiveFigures({ objective }) {
  if (!objective) return [];
  const { ratio, state, budget_s, budget_left_s } = objective;
  const budget = budget_left_s < 0 ? `exceeded by ${precisely(-budget_left_s)}` : `${precisely(budget_left_s)} of ${precisely(budget_s)} left`;
  const target = value("objective", `${Number((100 * ratio).toFixed(6))}% ${state}`, OBJECTIVE_LEVELS[state]);
  return [titled(target, OBJECTIVE_HELP), value("error budget", budget)];
}

export function figures(subject) {
  const durations = { "down": "down_s", "unknown": "unknown_s", "maintenance": "maintenance_s", "not observed": "unobserved_s" };
  const present = Object.entries(durations).filter(([, field]) => subject[field] > 0);
  return [
    ...objectiveFigures(subject), value("outages", subject.outages),
    ...present.map(([name, field]) => value(name, precisely(subject[field]))),
  ];
}

const chooseDates = () => byId("from").value && byId("to").value && choose({ period: `${byId("from").value}..${byId("to").value}` });
const today_s = Date.now() / 1000;
[byId("from").value, byId("to").value] = chosenPeriod().name === "dates" ? chosen("period").split("..") : [today_s - 6 * 86400, today_s].map(dateOf);
byId("period").append(...Object.entries(PERIODS).map(([name, { title }]) => new Option(title, name)), new Option("Dates…", "dates"));
byId("period").addEventListener("change", ({ target }) => (target.value === "dates" ? chooseDates() : choose({ period: target.value })));
byId("dates").addEventListener("change", chooseDates);
readReport(null); // the first request does not wait for the status document
