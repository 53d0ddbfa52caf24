// The traffic splits: the desired weights as a bar, the health of each side, each proxy's actual weights, and the open rollout.

import { element, section, symbol, todo, within } from "./parts.js";
import { jobOf, jobParts } from "./protection.js";
import { when } from "./view.js";

const weightsText = (weights) => Object.entries(weights).map(([side, weight]) => `${side} ${weight} %`).join(", ") || "unknown";

export function showTraffic(status) {
  const splits = (status.traffic ?? []).map((split) => {
    const last = status.jobs.kinds.find((kind) => kind.subject === split.name)?.last;
    const lastRollout = last ? `Last rollout ${when(last.ended_wall_s, status.wall_s)}, ${last.outcome}: ${last.sentence}` : "";
    return { ...split, open: jobOf(status, split.name, status.wall_s), lastRollout };
  });
  section("traffic", splits.length ? splits : null, () => [element("h2", "Traffic"), ...splits.map(parts)]);
}

function parts(split) {
  const balance = split.is_overridden ? "balance is overridden" : "follows the checks";
  const mode = split.is_balanced ? balance : split.active === null ? "" : `${split.active} is active`;
  return within(
    "div", "split",
    within("p", null, element("strong", split.name), element("span", ` ${mode}`, "small")),
    bar(split.sides),
    within("ul", "lines", ...split.sides.map(sideLine), ...split.proxies.map(proxyLine)),
    ...jobParts(split.open).filter((part) => part?.tagName !== "PROGRESS"),
    split.open?.can_abort ? todo("To roll back", `quorate job abort ${split.open.identity}`) : null,
    split.lastRollout && !split.open ? element("p", split.lastRollout, "small") : null,
  );
}

// The bar is hidden from screen readers, because the lines below it have the same information as text.
function bar(sides) {
  const container = within("div", "weights", ...sides.map((side, index) => {
    const part = element("span", side.weight >= 20 ? `${side.name} ${side.weight} %` : "", index ? "second" : "first");
    part.style.width = `${side.weight ?? 0}%`;
    return part;
  }));
  container.setAttribute("aria-hidden", "true");
  return container;
}

function sideLine(side) {
  const level = side.is_healthy ? "good" : side.is_healthy === false && side.weight ? "bad" : "unknown";
  const healthy = side.is_recovering ? "healthy again, returning in steps" : "healthy";
  const health = side.is_healthy ? healthy : `${side.is_healthy === null ? "unknown" : "unhealthy"} (${side.sentence})`;
  const last = side.last_rollout;
  const version = last ? `; last rollout: ${last.why || last.job}${last.outcome && ` (${last.outcome})`}` : "";
  return within("li", null, symbol(level), element("strong", side.name), element("span", `${side.weight ?? "?"} %, ${health}${version}`));
}

function proxyLine(proxy) {
  const level = proxy.outage ? "bad" : proxy.problem ? "fair" : proxy.is_reporting ? "good" : "unknown";
  const remark = proxy.problem || (proxy.is_reporting ? "" : "last report");
  const text = element("span", `${weightsText(proxy.weights)}${remark && ` (${remark})`}`, proxy.problem ? level : null);
  return within("li", null, symbol(level), element("strong", `proxy on ${proxy.node}`), text);
}
