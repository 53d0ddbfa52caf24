// Small charts: a line, the bar of a period, and a gauge.

import { byId, element, within } from "./parts.js";
import { absolute } from "./view.js";

const SVG = byId("logo").namespaceURI;
const HEIGHT = 24;
const WIDTH = 100;

// Keyed by the letter that encodes a period's state. The worse the state, the taller its bar, so that colour is not the only sign.
const PERIODS = {
  "h": { word: "healthy", level: "good", height: 12 },
  "d": { word: "degraded", level: "fair", height: 18 },
  "u": { word: "unhealthy", level: "bad", height: 24 },
  "?": { word: "unknown", level: "unknown", height: 7 },
  "m": { word: "maintenance", level: "planned", height: 9 },
  "-": { word: "no data", level: "none", height: 2 },
};

function shape(tag, attributes, ...children) {
  const node = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

function chart(className, width, label, ...paths) {
  const attributes = { class: className, viewBox: `0 0 ${width} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": label };
  return shape("svg", attributes, ...paths);
}

// The scale starts at zero. A null leaves a gap.
export function lineChart(values, label) {
  const highest = Math.max(...values, 1e-6);
  const step = WIDTH / Math.max(1, values.length - 1);
  const segments = [[]];
  values.forEach((value, index) => {
    if (value === null) segments.push([]);
    else segments.at(-1).push([step * index, HEIGHT * (1 - (0.92 * value) / highest)]);
  });
  const drawn = segments.filter((points) => points.length);
  const pathThrough = (points) => points.map(([x, y]) => `${x.toFixed(1)} ${y.toFixed(1)}`).join("L");
  const area = drawn.map((points) => `M${points[0][0]} ${HEIGHT}L${pathThrough(points)}V${HEIGHT}z`).join("");
  const line = drawn.map((points) => `M${pathThrough(points)}h0`).join("");
  return chart("line", WIDTH, label, shape("path", { d: area, class: "area" }), shape("path", { d: line }));
}

function bars(states, label) {
  const letters = [...states];
  const paths = Object.entries(PERIODS).filter(([letter]) => letters.includes(letter)).map(([letter, { level, height }]) => {
    const d = letters.map((current, index) => (current === letter ? `M${4 * index} ${HEIGHT}v-${height}h3v${height}z` : "")).join("");
    return shape("path", { d, class: level });
  });
  return chart("day", 4 * letters.length - 1, label, ...paths);
}

export function periodBar(states, label, start_s, end_s) {
  const period_s = (end_s - start_s) / states.length;
  const bar = within("span", null, bars(states, label));
  bar.addEventListener("pointermove", (event) => {
    const box = bar.getBoundingClientRect();
    const index = Math.max(0, Math.min(states.length - 1, Math.floor((states.length * (event.clientX - box.left)) / box.width)));
    bar.title = `From ${absolute(start_s + index * period_s)}: ${PERIODS[states[index]]?.word}`;
  });
  return bar;
}

export const barLegend = () => Object.entries(PERIODS).map(([letter, { word }]) => within("span", null, bars(letter, "bar for"), word));

export function gauge(ratio) {
  const filled = element("span");
  filled.style.width = `${100 * Math.min(1, Math.max(0, ratio))}%`;
  return within("span", "gauge", filled);
}
