// The period of the availability, as the reader has chosen it.

import { absolute, chosen } from "./view.js";

export const PERIODS = {
  "": { title: "Last 24 hours", duration: "24h", bars: 48 },
  "7d": { title: "Last 7 days", duration: "7d", bars: 42 },
  "30d": { title: "Last 30 days", duration: "30d", bars: 30 },
  "90d": { title: "Last 90 days", duration: "90d", bars: 45 },
  "month": { title: "This month", monthsAgo: 0 },
  "last-month": { title: "Last month", monthsAgo: 1 },
};
const DATES = /^(\d{4})-(\d\d)-(\d\d)\.\.(\d{4})-(\d\d)-(\d\d)$/;
const DAY_MS = 86400000;
const MAX_BARS = 48;

export const dateOf = (wall_s) => absolute(wall_s).slice(0, 10);

// Returns the chosen period, with its dates in the browser's time zone. Anything unknown is the default.
export function chosenPeriod() {
  const dates = DATES.exec(chosen("period"))?.slice(1).map(Number);
  if (dates) {
    const [start, end] = [new Date(dates[0], dates[1] - 1, dates[2]), new Date(dates[3], dates[4] - 1, dates[5] + 1)];
    return { name: "dates", title: chosen("period").replace("..", " to "), ...between(start, end) };
  }
  const name = Object.hasOwn(PERIODS, chosen("period")) ? chosen("period") : "";
  const { title, duration, bars, monthsAgo } = PERIODS[name];
  if (duration) return { name, title, period: duration, bars };
  const firstOf = (months) => new Date(new Date().getFullYear(), new Date().getMonth() - months, 1);
  return { name, title, ...between(firstOf(monthsAgo), firstOf(monthsAgo - 1)) };
}

function between(start, end) {
  const days = Math.round((end - start) / DAY_MS);
  return { period: `${start.toISOString()}..${end.toISOString()}`, bars: days > 6 && days <= MAX_BARS ? days : MAX_BARS };
}
