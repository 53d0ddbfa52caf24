// The list of all checks of all nodes, with search and filters. It is drawn a page at a time, so that its length does not slow the browser.

import { arrange, button, element, show, STATUS_LEVELS, symbol } from "./parts.js";
import { counted } from "./format.js";
import { choose, chosen, when } from "./view.js";
import { dayLegend } from "./charts.js";
import { showRow } from "./check_row.js";
import { overviewOf, STATUSES } from "./overview.js";

const PAGE = 50;
const NO_FILTERS = { q: "", status: "", node: "", type: "" };
const place = (id) => document.getElementById(id);
let drawn = new Map();
let limit = PAGE;
let linked = chosen("check"); // the check that the URL named, until it has been opened

function filter(changes) {
  limit = PAGE;
  choose(changes);
}

export function showChecks(status, isOffline) {
  const { rows, nodes, problem, isLoaded } = overviewOf(status, isOffline);
  place("checks").hidden = !status.checks.length && !rows.length && !status.others.some((node) => node.configured_checks);
  const found = rows.filter(matcher());
  const matching = found.filter((row) => ["", row.status].includes(chosen("status")));
  showStatuses(found);
  showOptions("node", "All nodes", nodes.map((node) => node.node));
  showOptions("type", "All types", rows.map((row) => row.check.kind));
  const notes = isOffline ? [] : [problem && `The list may be incomplete: ${problem}`, ...nodes.flatMap((node) => notesOf(node, status))];
  show(place("check-notes"), notes, () => notes.filter(Boolean).map((note) => element("p", `${note}.`, "notice fair")));
  showRows(matching, status);
  const count = `${drawn.size < rows.length ? `${drawn.size} of ` : ""}${counted(rows.length, "check")}`;
  const matches = matching.length < rows.length && drawn.size < matching.length ? ` (${matching.length} match)` : "";
  show(place("check-count"), [isLoaded, count, matches], () => [isLoaded ? count + matches : "Loading"]);
  place("more").hidden = drawn.size >= matching.length;
  place("clear").hidden = !Object.keys(NO_FILTERS).some(chosen);
}

// Every word of the search must occur in the name, node, type, message or causes.
function matcher() {
  const words = chosen("q").toLowerCase().split(/\s+/).filter(Boolean);
  const [name, kind] = [chosen("node"), chosen("type")];
  return ({ check, node }) => {
    if ((name && name !== node.node) || (kind && kind !== check.kind)) return false;
    const text = words.length ? [check.name, node.node, check.kind, check.sentence, ...check.causes].join(" ").toLowerCase() : "";
    return words.every((word) => text.includes(word));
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
  const offered = [["", rows.length], ...counts.filter(([status, count]) => count || status === chosen("status"))];
  show(place("statuses"), [offered, chosen("status")], () => offered.map(([status, count]) => {
    const toggle = () => filter({ status: status === chosen("status") ? "" : status });
    const made = button(status ? `${count} ${status}` : `All ${count}`, toggle);
    if (status) made.prepend(symbol(STATUS_LEVELS[status] ?? status));
    made.dataset.name = status || "all";
    made.setAttribute("aria-pressed", status === chosen("status"));
    return made;
  }));
}

function showOptions(name, all, values) {
  const select = place(`${name}-filter`);
  const offered = [...new Set([...values, chosen(name)])].filter(Boolean).sort();
  show(select, offered, () => [new Option(all, ""), ...offered.map((value) => new Option(value, value))]);
  if (select.value !== chosen(name)) select.value = chosen(name);
}

// A row that is open or has the focus stays, even if a change of status moves it beyond the page.
function showRows(rows, status) {
  const target = linked ? rows.find((row) => row.key === `${status.node}/${linked}`) : undefined;
  const isInUse = (made) => made !== undefined && (made.open || made.contains(document.activeElement));
  const page = rows.filter((row, number) => number < limit || row === target || isInUse(drawn.get(row.key)));
  drawn = new Map(page.map((row) => [row.key, showRow(drawn.get(row.key), row, status.wall_s)]));
  arrange(place("check-rows"), [...drawn.values()]);
  if (target === undefined) return;
  linked = "";
  drawn.get(target.key).open = true;
  drawn.get(target.key).firstChild.focus();
}

place("legend").append(...dayLegend());
place("search").value = chosen("q");
place("search").addEventListener("input", (event) => filter({ q: event.target.value }));
for (const name of ["node", "type"]) place(`${name}-filter`).addEventListener("change", (event) => filter({ [name]: event.target.value }));
place("more").addEventListener("click", () => {
  const first = limit;
  limit += 2 * PAGE;
  choose({});
  place("check-rows").children[first]?.firstChild.focus();
});
place("clear").addEventListener("click", () => {
  place("search").value = "";
  filter(NO_FILTERS);
  place("search").focus();
});
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.closest("input, select, dialog")) return;
  event.preventDefault();
  place("search").focus();
});
