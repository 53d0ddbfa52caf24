// Fetches the web UI's data, only from its own agent. The agent announces changes on an event stream; without one, the page polls.

const TIMEOUT_MS = 5000;
const ASK_MS = 1000; // between two questions while the agent does not say when
const SILENT_MS = 8000; // it says something every 5 s
const UNSEEN_MS = 10000; // for the title and the icon of a tab that nobody looks at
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

// Call `look` at once, whenever something changed, and in any case every few seconds; never twice at a time.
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

  // A browser opens few connections to one agent: a tab that nobody sees needs none.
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
