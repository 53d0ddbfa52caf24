// A group's running job, its backups and its drills.

import { element, folded, symbol, todo, within, STATUS_LEVELS } from "./parts.js";
import { absolute, duration, percent, size } from "./format.js";
import { when } from "./view.js";

const LEVELS = { succeeded: "good", failed: "bad", aborted: "unknown", undecided: "unknown" };
const DRILLS = {
  "switchover-drill": "Switchover drill", "kill-drill": "Kill drill", "restore-drill": "Restore drill", "site-drill": "Site drill",
  "rehearsal-drill": "Rehearsal",
};
const isNumber = (value) => typeof value === "number";

// Returns the group's open job, or null.
export function jobOf(status, name, wall_s) {
  const job = status.jobs?.open.find((entry) => entry.subject === name);
  if (!job) return null;
  return { ...job, events: null, results: null, since: when(job.started_wall_s, wall_s) };
}

export function jobParts(job) {
  if (job === null) return [];
  const bar = Object.assign(element("progress"), isNumber(job.fraction) ? { value: job.fraction } : {});
  bar.setAttribute("aria-label", `${job.kind} progress`);
  const share = isNumber(job.fraction) ? ` (${percent(job.fraction)})` : "";
  const facts = `step ${job.step_number} of ${job.step_count}${job.node ? ` on ${job.node}` : ""} · started ${job.since} by ${job.who}`;
  return [
    within("p", null, element("strong", `Running: ${job.kind}`), element("span", ` ${job.sentence}${share}`)),
    job.question ? null : bar,
    element("p", `${facts} · job ${job.identity}`, "small"),
    job.way_back ? element("p", job.way_back, "fair") : null,
    ...(job.question ? [
      element("p", job.question, "fair"),
      todo("To continue", `quorate job confirm ${job.identity}`), todo("To cancel", `quorate job abort ${job.identity}`),
    ] : []),
  ];
}

// Returns one row for the backups and for each kind of drill.
export function protectionOf(status, name, wall_s) {
  const kinds = status.jobs?.kinds.filter((entry) => entry.subject === name) ?? [];
  const backups = status.backups?.find((entry) => entry.group === name);
  return [
    ...(backups ? [backupRow(backups, kinds.find((entry) => entry.kind === "backup"), wall_s)] : []),
    ...kinds.filter((entry) => entry.kind in DRILLS).map((entry) => drillRow(entry, wall_s)),
  ];
}

const nextOf = (kind) => kind?.next_wall_s ? [`next ${absolute(kind.next_wall_s)}${kind.is_overdue ? " (overdue)" : ""}`] : [];

function backupRow(backups, kind, wall_s) {
  const newest = backups.repositories.flatMap((repository) => repository.backups).sort((a, b) => b.ended_wall_s - a.ended_wall_s)[0];
  const facts = newest ? [when(newest.ended_wall_s, wall_s), newest.type, newest.size_bytes && size(newest.size_bytes)] : [];
  const failure = kind?.has_failed && kind.last?.outcome === "failed" ? `The last backup failed: ${kind.last.sentence}` : "";
  const level = STATUS_LEVELS[backups.status] ?? "unknown";
  return {
    name: "Last backup",
    level: level === "good" && failure ? "fair" : level,
    text: facts.filter(Boolean).join(", ") || (backups.status === "unknown" ? "unknown" : "none"),
    problems: [backups.status === "healthy" ? "" : backups.sentence, failure].filter(Boolean),
    notes: [...backups.repositories.map((repository) => rangesOf(repository, backups.repositories.length > 1)), ...nextOf(kind)],
    report: [],
  };
}

function rangesOf(repository, isOneOfSeveral) {
  const span = (from, to) => from === to ? absolute(from) : `${absolute(from)} to ${absolute(to)}`;
  const spans = (ranges) => ranges.map((range) => span(range.from_wall_s, range.to_wall_s)).join(", ");
  const { restorable, holes } = repository;
  const areSnapshots = restorable.length > 1 && restorable.every((range) => range.from_wall_s === range.to_wall_s);
  const times = areSnapshots ? `snapshots from ${span(restorable[0].from_wall_s, restorable.at(-1).to_wall_s)}` : spans(restorable);
  const gaps = holes.length ? `; not ${spans(holes)}` : "";
  const text = repository.problem && !restorable.length ? `unknown (${repository.problem})` : `${times || "nothing"}${gaps}`;
  return `restorable${isOneOfSeveral ? ` from repository ${repository.number}` : ""}: ${text}`;
}

function drillRow(kind, wall_s) {
  const { last } = kind;
  const row = { name: DRILLS[kind.kind], level: "unknown", text: "never run", problems: [], notes: nextOf(kind), report: [] };
  if (!last) return row;
  const measured = ["rto", "rpo"].filter((key) => isNumber(last.results[`${key}_s`])).map((key) => {
    const objective = last.results[`${key}_objective_s`];
    return `${key.toUpperCase()} ${duration(last.results[`${key}_s`])}${isNumber(objective) ? ` (objective ${duration(objective)})` : ""}`;
  });
  const hasPassed = last.outcome === "succeeded";
  return {
    ...row,
    level: hasPassed && kind.is_overdue ? "fair" : LEVELS[last.outcome] ?? "unknown",
    text: `${hasPassed ? "passed" : last.outcome} ${when(last.ended_wall_s, wall_s)}`,
    notes: [...(measured.length ? [measured.join(" · ")] : []), ...row.notes],
    problems: hasPassed ? [] : [last.sentence],
    report: [`job ${last.identity}, by ${last.who}`, ...last.report],
  };
}

export function protectionParts(group, rows) {
  const item = (row) => within(
    "li", null,
    within("p", null, symbol(row.level), element("strong", row.name), element("span", row.text)),
    ...row.problems.map((problem) => element("p", `${problem}.`, row.level === "bad" ? "bad" : "fair")),
    ...row.notes.map((note) => element("p", note, "small")),
    row.report.length ? folded(`${group} ${row.name}`, "Report", element("pre", row.report.join("\n"), "small")) : null,
  );
  return rows.length ? [element("h3", "Backups and drills"), within("ul", null, ...rows.map(item))] : [];
}
