// The gates with the checks that block them, and the HA pair of Kubernetes clusters.

import { element, paragraph, section, symbol, within } from "./parts.js";

export function showGates({ gates, clusters }) {
  section("gates", gates.length || clusters.length ? { gates, clusters } : null, () => [
    element("h2", "Gates"), within("ul", "lines", ...gates.map(line)), ...clusters.map(paragraph),
  ]);
}

function line({ name, level, state, needs }) {
  const notes = needs.map((need) => element("span", need, "small"));
  return within("li", null, symbol(level), element("strong", name), element("span", state, level), ...notes);
}
