// The details of an expanded check. Only its own node has them, so another node's check links to that node's page.

import { element, folded, link, show, titled, within } from "./parts.js";
import { phrase } from "./view.js";
import { Source } from "./source.js";
import { lineChart } from "./charts.js";

const sources = new WeakMap();

export function showReport(container, { name, node, page, last_run_wall_s }) {
  if (page !== null) {
    const href = `${page}?${new URLSearchParams({ check: name })}`;
    const noLink = `The measurements and the log are on ${node}. To link to its web UI, set nodes.${node}.web_url.`;
    show(container, page, () => [within("p", null, page ? link(`Open the measurements and the log on ${node}`, href) : noLink)]);
    return;
  }
  if (!sources.has(container)) sources.set(container, new Source("check", { refresh_ms: 4500 }));
  const { data, problem } = sources.get(container).read({ name }, last_run_wall_s);
  show(container, [data, problem], () => (data === null ? [element("p", problem || "Loading", "small")] : parts(data)));
}

function parts({ message, summary, values, latencies, log, facts, facts_title, has_stale_facts }) {
  const factsClass = `wide facts${has_stale_facts ? " outdated" : ""}`;
  return [
    within("div", "wide", element("p", message), element("p", phrase(summary), "small")),
    values.length ? within("div", "wide", element("h3", "Measurements"), table(values)) : null,
    latencies && latencyChart(latencies),
    log.length ? within("div", null, element("h3", "Log of the last run"), steps(log)) : null,
    facts.length ? within("div", factsClass, folded("facts", phrase(facts_title), table(facts))) : null,
  ];
}

const steps = (log) => within("ol", "log", ...log.map((step) => element("li", step)));

function table(values) {
  const line = ({ name, text, help }) => titled(within("div", null, element("dt", name), element("dd", phrase(text))), help);
  return within("dl", null, ...values.map(line));
}

function latencyChart({ values_s, title }) {
  const axis = within("p", "axis small", element("span", "24 hours ago"), element("span", "now"));
  return within("div", null, element("h3", title), lineChart(values_s, title), axis);
}
