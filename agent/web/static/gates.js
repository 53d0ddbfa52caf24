// The gates with the checks that block them, and the HA pair of Kubernetes clusters.

import { element, section, symbol, within } from "./parts.js";

const LEVELS = { open: "good", closed: "fair", unknown: "unknown" };

export function showGates(status) {
  const blocking = ({ needs }) => needs.filter((need) => need.blocks);
  const gates = status.gates.map((gate) => ({ name: gate.name, state: gate.state, sentence: gate.sentence, needs: blocking(gate) }));
  section("gates", gates.length || status.ha !== null ? { gates, ha: status.ha } : null, () => [
    element("h2", "Gates"),
    within("ul", "lines", ...gates.map(line)),
    ...(status.ha === null ? [] : cloudspaces(status.ha)),
  ]);
}

function line(gate) {
  const level = LEVELS[gate.state] ?? "unknown";
  const todo = gate.needs.map((need) => element("span", `${need.name}: ${need.sentence}. ${need.todo}`, "small"));
  const stateText = element("span", `${gate.state}: ${gate.sentence}`, level);
  return within("li", null, symbol(level), element("strong", gate.name), stateText, ...todo);
}

function cloudspaces(ha) {
  const clusters = [ha.primary, ha.secondary].filter((cluster) => cluster !== null).map((cluster, index) => {
    const name = cluster.cloudspace_name ?? `${index ? "secondary" : "primary"} cluster`;
    const count = ha.available_nodes[index] ?? null;
    const nodes = count === null ? "node count unknown" : `${count} node${count === 1 ? "" : "s"} ready`;
    return `${name}${cluster.region ? ` (${cluster.region})` : ""}: ${nodes}`;
  });
  const summary = `HA ${ha.enabled ? "enabled" : "disabled"}. ${clusters.join(". ")}`;
  return [element("p", summary), ...ha.differences.map((difference) => element("p", difference, "fair"))];
}
