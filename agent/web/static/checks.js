// The list of all checks of all nodes, with search and filters. It is drawn a page at a time, so that its length does not slow the browser.

import { arrange, button, byId, element, show, symbol } from "./parts.js";
import { choose, chosen, phrase } from "./view.js";
import { Source } from "./source.js";
import { barLegend } from "./charts.js";
import { byName, groupingLabel, groupsOf, headingOf } from "./check_groups.js";
import { labelsOf, showRow } from "./check_row.js";

const PAGE = 50;
const NO_FILTERS = { q: "", status: "", node: "", type: "" };
// The agent signals every 5 s. Other nodes publish their checks only after the first request, and a change only after a delay.
const source = new Source("checks", { refresh_ms: 3500, isComplete: ({ data }, version) => data.is_complete && data.version === version });
let rowElements = new Map();
let limit = PAGE;
let linkedCheck = chosen("check"); // the check that the URL named, until it has been opened

function filter(changes) {
  limit = PAGE;
  choose(changes);
}

export function showChecks(status, uptime) {
  const { data, problem, isOld } = source.read({}, status.checks_version);
  const rows = (data?.rows ?? []).sort((a, b) => a.rank - b.rank || byName(a.name, b.name) || byName(a.node, b.node));
  byId("checks").hidden = !status.has_checks && !rows.length;
  byId("checks").classList.toggle("old", isOld);
  const searchResults = rows.filter(matcher());
  const matching = searchResults.filter((row) => !chosen("status") || row.filters.includes(chosen("status")));
  showStatuses(searchResults, data?.statuses ?? []);
  showOptions("node", "All nodes", rows.map((row) => row.node));
  showOptions("type", "All types", rows.map((row) => row.kind));
  const notes = problem ? [`The checks cannot be read: ${problem}`] : (data?.notes ?? []).map(phrase);
  show(byId("check-notes"), notes, () => notes.map((note) => element("p", `${note}.`, "notice fair")));
  showRows(groupsOf(matching, groupingLabel(rows)), status, uptime);
  const matches = matching.length < rows.length && rowElements.size < matching.length ? ` (${matching.length} match)` : "";
  const count = data === null ? (problem ? "" : "Loading") : `Showing ${rowElements.size} of ${rows.length}${matches}`;
  show(byId("check-count"), count, () => [count]);
  byId("more").hidden = rowElements.size >= matching.length;
  byId("clear").hidden = !Object.keys(NO_FILTERS).some(chosen);
}

// Every word of the search must occur in the name, node, type, message, causes or labels.
function matcher() {
  const terms = chosen("q").toLowerCase().split(/\s+/).filter(Boolean);
  const [node, kind] = [chosen("node"), chosen("type")];
  return (row) => {
    if ((node && node !== row.node) || (kind && kind !== row.kind)) return false;
    const text = terms.length ? [row.name, row.node, row.kind, row.message, ...row.causes, ...labelsOf(row)].join(" ").toLowerCase() : "";
    return terms.every((term) => text.includes(term));
  };
}

// Each button says how many of the search's results it would show.
function showStatuses(rows, statuses) {
  const counts = statuses.map(([status, level]) => [status, rows.filter((row) => row.filters.includes(status)).length, level]);
  const options = [["", rows.length], ...counts.filter(([status, count]) => count || status === chosen("status"))];
  show(byId("statuses"), [options, chosen("status")], () => options.map(([status, count, level]) => {
    const toggle = () => filter({ status: status === chosen("status") ? "" : status });
    const toggleButton = button(status ? `${count} ${status}` : `All ${count}`, toggle);
    if (status) toggleButton.prepend(symbol(level));
    toggleButton.dataset.name = status || "all";
    toggleButton.setAttribute("aria-pressed", status === chosen("status"));
    return toggleButton;
  }));
}

function showOptions(name, allLabel, values) {
  const select = byId(`${name}-filter`);
  const options = [...new Set([...values, chosen(name)])].filter(Boolean).sort();
  show(select, options, () => [new Option(allLabel, ""), ...options.map((value) => new Option(value, value))]);
  if (select.value !== chosen(name)) select.value = chosen(name);
}

// A row that is open or has the focus stays, even if a change of status moves it beyond the page.
function showRows(groups, status, uptime) {
  const rows = groups.flatMap((group) => group.rows);
  const target = linkedCheck ? rows.find((row) => row.key === `${status.node}/${linkedCheck}`) : undefined;
  const isInUse = (rowElement) => rowElement !== undefined && (rowElement.open || rowElement.contains(document.activeElement));
  const worstFirst = [...rows].sort((a, other) => a.rank - other.rank); // the healthy rows of one group must not displace a problem
  const page = worstFirst.filter((row, index) => index < limit || row === target || isInUse(rowElements.get(row.key)));
  rowElements = new Map(page.map((row) => [row.key, showRow(rowElements.get(row.key), row, uptime)]));
  arrange(byId("check-rows"), groups.flatMap((group) => {
    const shown = group.rows.map((row) => rowElements.get(row.key)).filter(Boolean);
    return group.title && shown.length ? [headingOf(group), ...shown] : shown;
  }));
  if (target === undefined) return;
  linkedCheck = "";
  rowElements.get(target.key).open = true;
  rowElements.get(target.key).firstChild.focus();
}

source.read({}, null); // the first request does not wait for the status
byId("legend").append(...barLegend());
byId("search").value = chosen("q");
byId("search").addEventListener("input", (event) => filter({ q: event.target.value }));
for (const name of ["node", "type"]) byId(`${name}-filter`).addEventListener("change", (event) => filter({ [name]: event.target.value }));
byId("more").addEventListener("click", () => {
  const first = limit;
  limit += 2 * PAGE;
  choose({});
  [...rowElements.values()][first]?.firstChild.focus();
});
byId("clear").addEventListener("click", () => {
  byId("search").value = "";
  filter(NO_FILTERS);
  byId("search").focus();
});
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.closest("input, select, dialog")) return;
  event.preventDefault();
  byId("search").focus();
});
