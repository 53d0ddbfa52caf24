// Formats a check's measurements from their descriptions. Nothing here knows a check type.

import { element, titled, within } from "./parts.js";
import { duration, percent, size } from "./format.js";
import { moment } from "./view.js";
import { gauge } from "./charts.js";

const HEADROOM = "quorate_headroom_ratio";
const NUMBERS = new Intl.NumberFormat("en-GB", { maximumFractionDigits: 3 });
const share = (ratio) => (ratio < 0.1 || ratio > 0.99 ? percent(ratio, 1) : `${Math.round(100 * ratio)}%`);
const UNITS = { bytes: size, seconds: duration, ratio: share, timestamp_seconds: moment };

export const withUnit = (value, unit, wall_s) => UNITS[unit]?.(value, wall_s) ?? NUMBERS.format(value);

// A sample without a description is left out.
export function valuesOf(samples, descriptions, wall_s) {
  return samples.flatMap(({ metric, value, labels }) => {
    const description = descriptions.find((entry) => entry.metric === metric);
    if (!description) return [];
    const { title, unit, help } = description;
    const text = withUnit(value, unit, wall_s);
    const label = Object.values(labels).join(" ");
    if (metric === HEADROOM) return { name: label.replaceAll("_", " "), text: `${text} ${title}`, help, ratio: value };
    return { name: label ? `${title} (${label})` : title, text, help, ratio: null };
  });
}

// A count and the headroom of the same resource share one entry.
export function inBrief(values) {
  return [...new Set(values.map((value) => value.name))].map((name) => {
    const sameName = values.filter((value) => value.name === name).sort((a, b) => (a.ratio !== null) - (b.ratio !== null));
    const parts = sameName.flatMap(({ text, ratio }) => [" ", ratio === null ? null : gauge(ratio), element("b", text)]);
    return titled(within("span", "value", element("span", name), ...parts), sameName.map((value) => value.help).join(" "));
  });
}
