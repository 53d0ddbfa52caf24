// Groups the list of checks by the values of a label.

import { element, show, within } from "./parts.js";
import { choose, chosen } from "./view.js";

export const byName = new Intl.Collator("en", { numeric: true }).compare;
const NO_GROUPS = "-";
const select = document.getElementById("group-by");
let headings = new Map();

const valueOf = (row, label) => (Object.hasOwn(row.labels, label) ? row.labels[label] : "");

// Offers the labels, and returns the chosen one, or "" for no groups. The default is the label that most checks have.
export function groupingLabel(rows) {
  const counts = new Map();
  for (const row of rows) for (const name of Object.keys(row.labels)) counts.set(name, (counts.get(name) ?? 0) + 1);
  const names = [...counts.keys()].sort((a, other) => counts.get(other) - counts.get(a) || byName(a, other));
  const label = chosen("by") === NO_GROUPS ? "" : (names.find((name) => name === chosen("by")) ?? names[0] ?? "");
  select.hidden = names.length === 0;
  show(select, names, () => [...names.map((name) => new Option(`Group by ${name}`, name)), new Option("No groups", NO_GROUPS)]);
  if (select.value !== (label || NO_GROUPS)) select.value = label || NO_GROUPS;
  return label;
}

// Returns the groups, the one with the worst row first. The rows, which have the problems first, keep their order.
export function groupsOf(rows, label) {
  const groups = new Map();
  for (const row of rows) {
    const value = valueOf(row, label);
    if (!groups.has(value)) groups.set(value, { title: label && (value ? `${label}: ${value}` : `without ${label}`), value, rows: [] });
    groups.get(value).rows.push(row);
  }
  const sorted = [...groups.values()].sort((a, b) => a.rows[0].rank - b.rows[0].rank || !a.value - !b.value || byName(a.value, b.value));
  headings = new Map(sorted.map(({ title }) => [title, headings.get(title)]));
  return sorted;
}

export function headingOf({ title, rows }) {
  if (!headings.get(title)) headings.set(title, within("h3", "check-group"));
  const healthy = rows.filter((row) => row.status === "healthy").length;
  const summary = `${healthy} of ${rows.length} healthy`;
  show(headings.get(title), summary, () => [element("span", title), element("span", summary, "small")]);
  return headings.get(title);
}

select.addEventListener("change", () => choose({ by: select.value }));
