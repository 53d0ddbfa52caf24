// Fetches the web UI's data, only from its own agent. The agent announces changes on an event stream; without one, the page polls.

import { redraw } from "./view.js";

const TIMEOUT_MS = 5000;
const SLOW_TIMEOUT_MS = 10000; // the agent may wait for the coordinator and for the other nodes
const POLL_MS = 1000; // the poll interval without an event stream
const STREAM_TIMEOUT_MS = 8000; // the agent signals at least every 5 s
const FIRST_SIGNAL_MS = 300; // a new stream signals at once, so an earlier poll would only be repeated
const HIDDEN_POLL_MS = 10000; // a hidden tab still updates its title and icon
const RECONNECT_MS = 30000;
const RETRIES = 5;

// An error whose message is meant for the reader. `status` is that of the agent's response, or 0 if there was none.
export class RequestError extends Error {
  constructor(message, status = 0) {
    super(message);
    this.status = status;
  }
}

export async function request(path, { timeout_ms = SLOW_TIMEOUT_MS, signal, ...options } = {}) {
  const signals = [AbortSignal.timeout(timeout_ms), signal].filter(Boolean);
  let response = null;
  let body = null;
  try {
    // A relative URL is rejected if the page's own URL has credentials.
    response = await fetch(location.origin + path, { ...options, signal: AbortSignal.any(signals) });
    body = await response.json();
  } catch (error) {
    if (error.name !== "SyntaxError") throw new RequestError("This agent is unreachable");
  }
  if (response.ok && body !== null) return body;
  if (typeof body?.error === "string") throw new RequestError(body.error, response.status);
  throw new RequestError(`This agent is unreachable, and a proxy has answered in its place (HTTP ${response.status})`);
}

const viewPath = (name, parameters) => `/api/v1/page/${name}?${new URLSearchParams(parameters)}`;

export const readStatus = () => request(viewPath("status"), { timeout_ms: TIMEOUT_MS });

// One of the agent's other views, which is kept up to date while the page shows it. Each arrival redraws the page.
export class Source {
  #state = { path: null };

  // After a change, it is fetched again a few times, unless `isComplete` says that the change has arrived.
  constructor(name, { refresh_ms, min_interval_ms = POLL_MS, isComplete = () => true }) {
    Object.assign(this, { name, refresh_ms, min_interval_ms, isComplete });
  }

  // Returns the latest `data` or null, the `problem`, and whether the data `isOld`. A new `version` means that it has changed.
  read(parameters, version) {
    const path = viewPath(this.name, parameters);
    if (path !== this.#state.path) this.#state = { path, version, at: 0, fetches: 0, isBusy: false, data: null, problem: "", timer: null };
    const state = this.#state;
    state.version ??= version;
    const hasChanged = version !== state.version;
    const isUrgent = hasChanged || state.problem || (state.data && state.fetches < RETRIES && !this.isComplete(state, version));
    const wait_ms = state.at + (isUrgent ? this.min_interval_ms : this.refresh_ms) - Date.now();
    const isOld = state.data !== null && Math.abs(Date.now() - state.at) > this.refresh_ms + 2 * SLOW_TIMEOUT_MS;
    clearTimeout(state.timer);
    if (wait_ms > 0 && !isOld) state.timer = isUrgent ? setTimeout(redraw, wait_ms) : null;
    else if (!state.isBusy && !document.hidden) {
      Object.assign(state, { version, isBusy: true, fetches: hasChanged || isOld ? 1 : state.fetches + 1 });
      request(path)
        .then((data) => ({ data, problem: "" }), (error) => ({ data: null, problem: error.message }))
        .then((outcome) => Object.assign(state, outcome, { at: Date.now(), isBusy: false }))
        .then(redraw);
    }
    return { data: state.data, problem: state.problem, isOld };
  }
}

// Calls `refresh` at the start, after every change, and at least every few seconds, but never concurrently. It returns whether it failed.
export function follow(refresh) {
  let stream = null;
  let timer = null;
  let isBusy = false;
  let isPending = false;

  function delay_ms(shouldPollSoon) {
    if (document.hidden) return HIDDEN_POLL_MS;
    return stream?.readyState === EventSource.OPEN && !shouldPollSoon ? STREAM_TIMEOUT_MS : POLL_MS;
  }

  async function poll() {
    clearTimeout(timer);
    isPending = true;
    if (isBusy) return;
    isBusy = true;
    while (isPending) {
      isPending = false;
      const shouldPollSoon = await refresh();
      clearTimeout(timer);
      timer = setTimeout(poll, delay_ms(shouldPollSoon));
    }
    isBusy = false;
  }

  // A browser allows only a few connections to one agent, so a hidden tab closes its stream.
  function listen() {
    stream?.close();
    stream = document.hidden ? null : new EventSource("/api/v1/live");
    if (stream === null) return;
    stream.addEventListener("message", poll);
    stream.addEventListener("error", poll);
  }

  document.addEventListener("visibilitychange", listen);
  document.addEventListener("requested", poll);
  setInterval(() => stream?.readyState === EventSource.CLOSED && listen(), RECONNECT_MS);
  listen();
  timer = setTimeout(poll, FIRST_SIGNAL_MS);
}
