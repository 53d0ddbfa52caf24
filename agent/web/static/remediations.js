// Remediation runs: those in progress, and those that ended recently. The banner shows those that wait for approval, and a pause.

import { button, byId, element, folded, section, show, symbol, todo, within } from "./parts.js";
import { phrase } from "./view.js";
import { Source } from "./source.js";
import { askToApprove } from "./requests.js";

const source = new Source("remediations", { refresh_ms: 9000 });

export function showRemediations({ runs_version, remediations_pause }) {
  const { data, isOld } = source.read({}, runs_version);
  const runs = isOld ? null : data;
  const approvals = runs?.approvals ?? [];
  show(byId("approvals"), [remediations_pause, approvals], () => [
    remediations_pause && todo(remediations_pause),
    ...approvals.map((approval) => todo(approval.step, button("Approve…", () => askToApprove(approval)))),
  ]);
  section("remediations", runs?.open.length || runs?.ended.length ? runs : null, () => [
    element("h2", "Remediations"),
    within("ul", "lines", ...runs.open.map(line)),
    runs.ended.length ? folded("ended remediations", runs.ended_title, within("ul", "lines", ...runs.ended.map(line))) : null,
  ]);
}

function line({ name, label, level, notes }) {
  const details = notes.map((note) => element("span", phrase(note), "small"));
  return within("li", null, symbol(level), element("strong", name), element("span", label, level), ...details);
}
