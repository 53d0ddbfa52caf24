// Fetches the availability in the period that the reader has chosen.

import { absolute } from "./format.js";
import { chosen } from "./view.js";
import { get, problemOf } from "./source.js";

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
const REFRESH_MS = 30000;
const MIN_INTERVAL_MS = 3000;
const TIMEOUT_MS = 10000; // the agent waits for the other nodes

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

export const uptimePath = (parameters) => `/api/v1/uptime?${new URLSearchParams({ period: chosenPeriod().period, ...parameters })}`;

// One report that is kept up to date. Each arrival is announced like a choice, so that the page is drawn again.
export class UptimeSource {
  #state = { path: "", version: null, at: 0, isBusy: false, report: null, problem: "" };

  // Returns the latest `report` for these parameters, or null, and the `problem`. A new `version` means that it is out of date.
  read(parameters, version) {
    const path = uptimePath(parameters);
    if (path !== this.#state.path) this.#state = { path, version: null, at: 0, isBusy: false, report: null, problem: "" };
    const state = this.#state;
    state.version ??= version;
    const isDue = Date.now() - state.at > (version !== state.version || state.problem ? MIN_INTERVAL_MS : REFRESH_MS);
    if (isDue && !state.isBusy && !document.hidden) {
      Object.assign(state, { version, isBusy: true });
      get(path, TIMEOUT_MS)
        .then((report) => ({ report, problem: "" }), (error) => ({ problem: problemOf(error) }))
        .then((outcome) => {
          Object.assign(state, outcome, { at: Date.now(), isBusy: false });
          document.dispatchEvent(new Event("choice"));
        });
    }
    return state;
  }
}
