// Fetches the web UI's data, only from its own agent. The agent announces changes on an event stream; without one, the page polls.

const TIMEOUT_MS = 5000;
const POLL_MS = 1000; // the poll interval without an event stream
const STREAM_TIMEOUT_MS = 8000; // the agent signals at least every 5 s
const FIRST_SIGNAL_MS = 300; // a new stream signals at once, so an earlier poll would only be repeated
const HIDDEN_POLL_MS = 10000; // a hidden tab still updates its title and icon
const RECONNECT_MS = 30000;

export async function request(path, options) {
  const response = await fetch(location.origin + path, options); // a relative URL is rejected if the page's own URL has credentials
  const body = await response.json();
  if (!response.ok) throw new Error(body.error);
  return body;
}

export const get = (path, timeout_ms = TIMEOUT_MS) => request(path, { signal: AbortSignal.timeout(timeout_ms) });

export function problemOf(error) {
  return error instanceof TypeError || error.name === "TimeoutError" ? "This agent is unreachable" : error.message;
}

// Calls `refresh` at the start, after every change, and at least every few seconds, but never concurrently.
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
  setInterval(() => stream?.readyState === EventSource.CLOSED && listen(), RECONNECT_MS);
  listen();
  timer = setTimeout(poll, FIRST_SIGNAL_MS);
}
