// Fetches the web UI's data, only from its own agent. The agent announces changes on an event stream; without one, the page polls.

const TIMEOUT_MS = 5000;
const ASK_MS = 1000; // the poll interval without an event stream
const SILENT_MS = 8000; // the agent signals at least every 5 s
const UNSEEN_MS = 10000; // a hidden tab still updates its title and icon
const AGAIN_MS = 30000;

export async function request(path, options) {
  const answer = await fetch(location.origin + path, options); // a relative URL is rejected if the page's own URL has credentials
  const said = await answer.json();
  if (!answer.ok) throw new Error(said.error);
  return said;
}

export const get = (path) => request(path, { signal: AbortSignal.timeout(TIMEOUT_MS) });

export function problemOf(error) {
  return error instanceof TypeError || error.name === "TimeoutError" ? "This agent is unreachable" : error.message;
}

// Calls `refresh` immediately, after every change, and at least every few seconds, but never concurrently.
export function follow(look) {
  let stream = null;
  let timer = null;
  let busy = false;
  let wanted = false;

  function rest_ms(soon) {
    if (document.hidden) return UNSEEN_MS;
    return stream?.readyState === EventSource.OPEN && !soon ? SILENT_MS : ASK_MS;
  }

  async function again() {
    clearTimeout(timer);
    wanted = true;
    if (busy) return;
    busy = true;
    while (wanted) {
      wanted = false;
      const soon = await look();
      clearTimeout(timer);
      timer = setTimeout(again, rest_ms(soon));
    }
    busy = false;
  }

  // A browser allows only a few connections to one agent, so a hidden tab closes its stream.
  function listen() {
    stream?.close();
    stream = document.hidden ? null : new EventSource("/api/v1/live");
    if (stream === null) return;
    stream.addEventListener("message", again);
    stream.addEventListener("error", again);
  }

  document.addEventListener("visibilitychange", listen);
  setInterval(() => stream?.readyState === EventSource.CLOSED && listen(), AGAIN_MS);
  listen();
  again();
}
