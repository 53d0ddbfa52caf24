// The incident banner, the tab's title and its icon. The agent decides the level of each verdict; this module only merges them.

import { element, show, symbol, todo, within } from "./parts.js";
import { counted } from "./format.js";
import { failoversOf, pauseOf } from "./changes.js";
import { asked } from "./remediations.js";

const LEVELS = ["bad", "unknown", "fair", "good"];
const SYMBOLS = { good: "✔", fair: "!", bad: "✖", unknown: "?" };
const MAX_FURTHER_PROBLEMS = 3; // problems listed below the first
const NO_STEP = { words: "", command: "" };

export const verdictOf = (group) => group.verdict ?? { level: "unknown", sentence: group.name, why: group.sentence, step: NO_STEP };

// Returns the verdicts of all groups and checks, the most urgent first, in the order of `quorate status --check`.
export function verdictsOf(status) {
  const all = [...status.groups.map((group) => ({ ...verdictOf(group), group })), ...status.check_verdicts];
  if (!all.length) return [{ level: "good", sentence: `${status.node} has no groups and no checks`, why: "", step: NO_STEP }];
  return all.sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level));
}

export function advice({ step, alternative }) {
  const render = ({ words, command, note }) => todo(words, command, note ? element("p", `${note}.`) : null);
  return [step, alternative].filter((action) => action?.words).map(render);
}

// A failing check of `severity: info` has the level good, and an action.
const isProblem = (verdict) => verdict.level !== "good" || Boolean(verdict.step.words);
const symbolOf = (verdict) => symbol(verdict.level === "good" && isProblem(verdict) ? "info" : verdict.level);
const byId = (id) => document.getElementById(id);

// The most urgent problem is the headline. Without one, the headline counts what is healthy.
function summaryOf(verdicts, status) {
  if (isProblem(verdicts[0]) || verdicts.length === 1) return "";
  const local = status.checks.filter((check) => check.status === "healthy").length;
  const checks = status.others.reduce((sum, node) => sum + node.healthy_checks, local);
  const groups = status.groups.length;
  const subjects = [groups && counted(groups, "group"), checks && counted(checks, "check")].filter(Boolean).join(" and ");
  const notices = verdicts.filter(isProblem).length;
  return `${subjects} ${groups + checks === 1 ? "is" : "are"} healthy${notices ? `, with ${counted(notices, "notice")}` : ""}`;
}

// `approvals` are the remediation runs that wait for approval.
export function showBanner(verdicts, status, historyOf, approvals) {
  const [first, ...rest] = verdicts;
  const { level, sentence, why, step, alternative, group } = first;
  const pause = group?.paused ? pauseOf(historyOf(group), status.wall_s) : "";
  const summary = summaryOf(verdicts, status);
  const further = rest.filter(isProblem);
  const headline = summary || `${sentence}${further.length ? ` (and ${counted(further.length, "more problem")})` : ""}`;
  const healthy = verdicts.filter((item) => !isProblem(item)).flatMap((item) => [item.group && item.sentence, item.why]);
  const lines = [summary ? healthy.filter(Boolean).join(" · ") : why, pause].filter(Boolean);
  show(byId("verdict"), [level, headline, lines], () => [
    within("h1", null, symbolOf(first), element("span", headline)), ...lines.map((line) => element("p", line, "why")),
  ]);
  show(byId("advice"), [step, alternative, approvals.map((run) => run.identity)], () => [...advice(first), ...approvals.map(asked)]);
  showFurther(further);
  showFailovers(status.groups.map((item) => failoversOf(item, historyOf(item), status.wall_s)).filter(Boolean));
  announce(verdicts.slice(0, MAX_FURTHER_PROBLEMS + 1));
}

function showFurther(problems) {
  const listed = problems.slice(0, MAX_FURTHER_PROBLEMS);
  const more = problems.length - listed.length;
  const text = (verdict) => within("span", null, element("strong", verdict.sentence), " ", element("span", verdict.why, "small"));
  const line = (verdict) => within("li", null, symbolOf(verdict), text(verdict));
  show(byId("verdicts"), [listed.map((verdict) => [verdict.level, verdict.sentence, verdict.why]), more], () => listed.length ? [
    within("ul", null, ...listed.map(line), more ? element("li", `and ${counted(more, "more problem")}`, "small") : null),
  ] : []);
}

function showFailovers(notices) {
  show(byId("failovers"), notices, () => notices.map(({ headline, last, cause }) => (
    within("p", null, symbol("fair"), within("span", null, element("strong", headline), element("span", `${last}: ${cause}.`, "account")))
  )));
}

// Sets the banner's colour, and the tab's title and icon.
export function showLevel(verdicts, status) {
  const [{ level, sentence }, ...rest] = verdicts;
  const summary = status && summaryOf(verdicts, status);
  const further = rest.filter(isProblem).length;
  byId("banner").dataset.level = level;
  document.title = `${SYMBOLS[level]} ${summary || `${sentence}${further ? ` (+${further})` : ""}`}`;
  const href = `/static/${level}.svg`;
  if (byId("icon").getAttribute("href") !== href) byId("icon").setAttribute("href", href);
}

// Makes a screen reader announce each change once, but not every update of an elapsed time.
function announce(verdicts) {
  const key = JSON.stringify(verdicts.map(({ group, level, step }) => [group?.name, level, step, group?.writes?.node]));
  if (byId("said").dataset.key === key) return;
  byId("said").dataset.key = key;
  byId("said").textContent = verdicts.flatMap(({ sentence, why, step }) => [sentence, why, step.words]).filter(Boolean).join(". ");
}
