// The traffic splits: the desired weights as a bar, the health of each side, each proxy's actual weights, and the open rollout.

import { element, paragraph, section, symbol, within } from "./parts.js";
import { jobParts } from "./protection.js";

const MIN_LABELLED_WEIGHT = 20;

export function showTraffic(splits) {
  section("traffic", splits.length ? splits : null, () => [element("h2", "Traffic"), ...splits.map(parts)]);
}

function parts({ name, mode, weights, rows, job, lines }) {
  return within(
    "div", "split",
    within("p", null, element("strong", name), element("span", ` ${mode}`, "small")),
    bar(weights),
    within("ul", "lines", ...rows.map(line)),
    ...jobParts(job),
    ...lines.map(paragraph),
  );
}

const line = ({ name, level, text, style }) => within("li", null, symbol(level), element("strong", name), element("span", text, style));

// The bar is hidden from screen readers, because the lines below it have the same information as text.
function bar(weights) {
  const container = within("div", "weights", ...weights.map(([side, weight], index) => {
    const part = element("span", weight >= MIN_LABELLED_WEIGHT ? `${side} ${weight} %` : "", index ? "second" : "first");
    part.style.width = `${weight}%`;
    return part;
  }));
  container.setAttribute("aria-hidden", "true");
  return container;
}
