// Remediation runs: those in progress, those that wait for approval, and those that ended recently.

import { button, element, folded, section, symbol, todo, within } from "./parts.js";
import { when } from "./view.js";
import { askToApprove } from "./order.js";

const ENDED = { helped: "good", "not needed": "good", "dry run": "fair", "gave up": "bad" };
const LABELS = { open: "pending", asks: "approval needed", helped: "fixed" };
const DAY_S = 86400;

// Returns the runs that wait for approval. The banner shows them.
export const asking = (runs) => runs.filter((run) => run.state === "asks");

export function asked(run) {
  const approve = button("Approve…", () => askToApprove(run));
  const description = `Approval needed for ${run.remediation} on ${run.node} (alert ${run.alert})`;
  const step = todo(description, `quorate remediation approve ${run.identity}`, approve);
  step.classList.add("fair");
  return step;
}

export function showRemediations(runs, wall_s) {
  const recent = runs.filter((run) => !(run.state in ENDED) || wall_s - run.arrived_wall_s < DAY_S);
  const rows = recent.map((run) => ({ ...run, when: when(run.arrived_wall_s, wall_s) }));
  const open = rows.filter((run) => !(run.state in ENDED));
  const ended = rows.filter((run) => run.state in ENDED);
  section("remediations", rows.length ? rows : null, () => [
    element("h2", "Remediations"),
    within("ul", "lines", ...open.map(line)),
    ended.length ? folded("ended remediations", `${ended.length} finished today`, within("ul", "lines", ...ended.map(line))) : null,
  ]);
}

function line(run) {
  const hasFailed = run.state === "not needed" && run.failed_steps;
  const level = hasFailed ? "fair" : ENDED[run.state] ?? "fair";
  const approver = run.approved_by ? element("span", `approved by ${run.approved_by}`, "small") : null;
  const state = element("span", hasFailed ? "step failed" : run.is_unconfirmed ? "ended" : LABELS[run.state] ?? run.state, level);
  return within(
    "li", null, symbol(level), element("strong", `${run.remediation} on ${run.node}`), state,
    element("span", `${run.alert}, ${run.when}`, "small"), element("span", run.sentence, "small"), approver,
    ...(run.earlier ?? []).map((earlier) => element("span", `earlier run: ${earlier.sentence}`, "small")),
  );
}
