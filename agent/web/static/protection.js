// A running job, and a group's backups and drills.

import { element, folded, paragraph, symbol, todo, within } from "./parts.js";
import { phrase } from "./view.js";

export function jobParts(job) {
  if (job === null) return [];
  const bar = Object.assign(element("progress"), job.fraction === null ? {} : { value: job.fraction });
  bar.setAttribute("aria-label", `${job.kind} progress`);
  return [
    within("p", null, element("strong", `Running: ${job.kind}`), element("span", ` ${job.activity}`)),
    job.has_bar ? bar : null,
    ...job.lines.map(paragraph),
    ...job.steps.map((step) => todo(step)),
  ];
}

export function protectionParts(group, rows) {
  const item = ({ name, level, text, lines, report }) => within(
    "li", null,
    within("p", null, symbol(level), element("strong", name), element("span", phrase(text))),
    ...lines.map(paragraph),
    report.length ? folded(`${group} ${name}`, "Report", element("pre", report.join("\n"), "small")) : null,
  );
  return rows.length ? [element("h3", "Backups and drills"), within("ul", null, ...rows.map(item))] : [];
}
