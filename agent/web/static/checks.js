// The list of all checks of all nodes, with search and filters. It is drawn a page at a time, so that its length does not slow the browser.

import { arrange, button, element, show, STATUS_LEVELS, symbol } from "./parts.js";
import { counted } from "./format.js";
import { choose, chosen, when } from "./view.js";
import { barLegend } from "./charts.js";
import { groupingLabel, groupsOf, headingOf } from "./check_groups.js";
import { showRow } from "./check_row.js";
import { overviewOf, STATUSES } from "./overview.js";

const PAGE = 50;
const NO_FILTERS = { q: "", status: "", node: "", type: "" };
const byId = (id) => document.getElementById(id);
let rowElements = new Map();
let limit = PAGE;
let linkedCheck = chosen("check"); // the check that the URL named, until it has been opened

function filter(changes) {
  limit = PAGE;
  choose(changes);
}

export function showChecks(status, isOffline, uptime) {
  const { rows, nodes, problem, isLoaded } = overviewOf(status, isOffline);
  byId("checks").hidden = !status.checks.length && !rows.length && !status.others.some((node) => node.configured_checks);
  const searchResults = rows.filter(matcher());
  const matching = searchResults.filter((row) => ["", row.status].includes(chosen("status")));
  showStatuses(searchResults);
  showOptions("node", "All nodes", nodes.map((node) => node.node));
  showOptions("type", "All types", rows.map((row) => row.check.kind));
  const notes = isOffline ? [] : [problem && `The list may be incomplete: ${problem}`, ...nodes.flatMap((node) => notesOf(node, status))];
  show(byId("check-notes"), notes, () => notes.filter(Boolean).map((note) => element("p", `${note}.`, "notice fair")));
  showRows(groupsOf(matching, groupingLabel(rows)), status, uptime);
  const count = `${rowElements.size < rows.length ? `${rowElements.size} of ` : ""}${counted(rows.length, "check")}`;
  const matches = matching.length < rows.length && rowElements.size < matching.length ? ` (${matching.length} match)` : "";
  show(byId("check-count"), [isLoaded, count, matches], () => [isLoaded ? count + matches : "Loading"]);
  byId("more").hidden = rowElements.size >= matching.length;
  byId("clear").hidden = !Object.keys(NO_FILTERS).some(chosen);
}

// Every word of the search must occur in the name, node, type, message, causes or labels.
function matcher() {
  const terms = chosen("q").toLowerCase().split(/\s+/).filter(Boolean);
  const [name, kind] = [chosen("node"), chosen("type")];
  return ({ check, node }) => {
    if ((name && name !== node.node) || (kind && kind !== check.kind)) return false;
    const labels = Object.entries(check.labels ?? {}).map((pair) => pair.join("="));
    const text = terms.length ? [check.name, node.node, check.kind, check.sentence, ...check.causes, ...labels].join(" ").toLowerCase() : "";
    return terms.every((term) => text.includes(term));
  };
}

function notesOf(node, { wall_s }) {
  const age = node.wall_s === null ? "" : `. Its rows are stale (updated ${when(node.wall_s, wall_s)})`;
  const reason = node.isSilent ? `${node.node} does not report its checks` : `Waiting for the checks of ${node.node}`;
  return [
    node.is_current ? "" : reason + age,
    node.omitted ? `${counted(node.omitted, "check")} of ${node.node} did not fit into its report. Its own page lists them all` : "",
  ];
}

function showStatuses(rows) {
  const counts = STATUSES.map((status) => [status, rows.filter((row) => row.status === status).length]);
  const options = [["", rows.length], ...counts.filter(([status, count]) => count || status === chosen("status"))];
  show(byId("statuses"), [options, chosen("status")], () => options.map(([status, count]) => {
    const toggle = () => filter({ status: status === chosen("status") ? "" : status });
    const toggleButton = button(status ? `${count} ${status}` : `All ${count}`, toggle);
    if (status) toggleButton.prepend(symbol(STATUS_LEVELS[status] ?? status));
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
  const figures = new Map(uptime?.subjects.map((subject) => [`${subject.node}/${subject.name}`, subject]));
  const target = linkedCheck ? rows.find((row) => row.key === `${status.node}/${linkedCheck}`) : undefined;
  const isInUse = (rowElement) => rowElement !== undefined && (rowElement.open || rowElement.contains(document.activeElement));
  const worstFirst = [...rows].sort((a, other) => a.rank - other.rank); // the healthy rows of one group must not displace a problem
  const page = worstFirst.filter((row, index) => index < limit || row === target || isInUse(rowElements.get(row.key)));
  const draw = (row) => showRow(rowElements.get(row.key), { ...row, uptime, figures: figures.get(row.key) ?? null }, status.wall_s);
  rowElements = new Map(page.map((row) => [row.key, draw(row)]));
  arrange(byId("check-rows"), groups.flatMap((group) => {
    const shown = group.rows.map((row) => rowElements.get(row.key)).filter(Boolean);
    return group.title && shown.length ? [headingOf(group), ...shown] : shown;
  }));
  if (target === undefined) return;
  linkedCheck = "";
  rowElements.get(target.key).open = true;
  rowElements.get(target.key).firstChild.focus();
}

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
