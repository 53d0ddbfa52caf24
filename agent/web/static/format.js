// Turns numbers and times into text with units.

export function lasting(seconds) {
  if (seconds < 120) return `${seconds.toFixed(0)} s`;
  if (seconds < 7200) return `${(seconds / 60).toFixed(0)} min`;
  return seconds < 172800 ? `${(seconds / 3600).toFixed(0)} h` : `${(seconds / 86400).toFixed(0)} days`;
}

// Like `lasting`, but precise enough for a latency.
export function duration(seconds) {
  if (seconds < 0) return `-${duration(-seconds)}`;
  if (seconds === 0 || seconds >= 10) return lasting(seconds);
  return seconds >= 0.9995 ? `${seconds.toFixed(2)} s` : `${(seconds * 1000).toFixed(seconds < 0.00995 ? 1 : 0)} ms`;
}

// Formats a duration in its two largest units, such as "43 min 12 s".
export function precisely(seconds) {
  if (seconds < 59.95) return `${Number(seconds.toFixed(1))} s`;
  const whole_s = Math.round(seconds);
  const parts = [[whole_s / 86400, "d"], [(whole_s / 3600) % 24, "h"], [(whole_s / 60) % 60, "min"], [whole_s % 60, "s"]];
  const first = parts.findIndex(([amount]) => amount >= 1);
  return parts.slice(first, first + 2).filter(([amount]) => amount >= 1).map(([amount, unit]) => `${Math.floor(amount)} ${unit}`).join(" ");
}

const SIZES = [["TiB", 2 ** 40], ["GiB", 2 ** 30], ["MiB", 2 ** 20], ["KiB", 2 ** 10]];

export function size(bytes) {
  const [unit, factor] = SIZES.find(([, threshold]) => Math.abs(bytes) >= threshold) ?? [];
  return unit ? `${(bytes / factor).toFixed(1)} ${unit}` : `${Math.round(bytes)} B`;
}

// Rounds down, so that only a ratio of 1 is shown as 100%.
export const percent = (ratio, digits = 0) => `${Math.floor(ratio * 100 * 10 ** digits + 1e-9) / 10 ** digits}%`;

export const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

const padded = (number) => String(number).padStart(2, "0");

// Formats a time in the browser's time zone, with the fields in ISO 8601 order.
export function absolute(wall_s) {
  const date = new Date(wall_s * 1000);
  if (Number.isNaN(date.getTime())) return String(wall_s);
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(padded).join("-");
  return `${day} ${[date.getHours(), date.getMinutes(), date.getSeconds()].map(padded).join(":")}`;
}
