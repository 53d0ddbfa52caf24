// The dialog for an operator's request. Each use has an element of its own, so nothing of an earlier one can show. Only the token is kept,
// and only in memory.

import { byId } from "./parts.js";
import { request, RequestError } from "./source.js";

const SECOND_THOUGHT_MS = 800; // longer than a double click
const TOKEN_ADVICE = "Enter a token with the role operator";
let acceptedToken = "";

// The requests of one dialog. They end when it is closed, and the agent then drops a request that it has not begun.
function connection(token, seen, signal) {
  const bytes = String.fromCharCode(...new TextEncoder().encode(token.replace(/\p{Cc}/gu, "").trim())); // a header is not Unicode
  const headers = { "Content-Type": "application/json", ...(bytes ? { Authorization: `Bearer ${bytes}` } : {}) };
  const get = (path) => request(path, { signal });

  async function post(path, body) {
    const { stamp } = await get("/api/v1/stamp").catch((error) => {
      throw error.status ? error : new RequestError(`${error.message}. Nothing was sent`);
    });
    const options = { signal, headers, method: "POST", body: JSON.stringify({ ...body, stamp, seen }) };
    const response = await request(path, options).catch((error) => {
      throw error.status ? error : new RequestError(`${error.message}. The request may have been carried out. Check the status on another node`);
    });
    acceptedToken = token;
    document.dispatchEvent(new Event("requested"));
    return response;
  }

  return { get, post };
}

// Returns the function that gives the focus back. The button that has it now may be redrawn or removed meanwhile.
function focusKeeper() {
  const opener = document.activeElement;
  const home = opener.parentElement;
  return () => {
    const buttons = [opener, ...(home?.querySelectorAll("button") ?? [])].filter((candidate) => candidate.isConnected);
    (buttons.find((candidate) => candidate.textContent === opener.textContent) ?? buttons[0] ?? byId("banner")).focus({ preventScroll: true });
  };
}

// `seen` is the state that the page shows now; the agent refuses the request if that changes. `send` gets the connection, the form's
// values and a function that shows progress. It returns the message of a success, or throws. The request is confirmed twice, unless it
// `isHarmless`.
export function openDialog({ title, question, go, seen, send, targets = [], asksReason = false, asksDuration = false, isHarmless = false }) {
  const restoreFocus = focusKeeper();
  const dialog = byId("dialog").content.firstElementChild.cloneNode(true);
  const form = dialog.querySelector("form");
  const part = (name) => dialog.querySelector(`#order-${name}`);
  const closing = new AbortController();
  let isConfirmed = false;

  const answer = (text, level = "") => Object.assign(part("answer"), { textContent: text, className: `notice ${level}` });
  const enable = (isEnabled) => part("go").setAttribute("aria-disabled", !isEnabled); // a disabled button would lose the focus

  function start() {
    isConfirmed = isHarmless;
    part("go").textContent = isHarmless ? go : `${go}…`;
    enable(true);
  }

  async function submit() {
    enable(false);
    if (!isConfirmed) {
      isConfirmed = true;
      part("go").textContent = `Yes, ${go.toLowerCase()} now`;
      setTimeout(enable, SECOND_THOUGHT_MS, true);
      return;
    }
    part("leave").textContent = "Close";
    answer("Sending the request.");
    try {
      answer(`${await send(connection(form.elements.token.value, seen, closing.signal), Object.fromEntries(new FormData(form)), answer)}.`, "good");
      part("leave").focus();
      part("go").hidden = true;
    } catch (error) {
      const advice = [401, 403].includes(error.status) ? `. ${TOKEN_ADVICE}` : "";
      answer(`${error.status && error.status < 500 ? "Refused: " : ""}${error.message}${advice}.`, "bad");
      start();
    }
  }

  part("title").textContent = title;
  part("question").textContent = question;
  part("to").hidden = targets.length === 0;
  part("for").hidden = !asksDuration;
  part("why").hidden = !asksReason;
  form.elements.node.append(new Option("best candidate", ""), ...targets.map((name) => new Option(name)));
  form.elements.token.value = acceptedToken;
  start();
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (part("go").ariaDisabled !== "true") submit();
  });
  // Neither the rest of a double click nor a key that is held down confirms anything.
  part("go").addEventListener("click", (event) => event.detail > 1 && event.preventDefault());
  dialog.addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && event.preventDefault());
  part("leave").addEventListener("click", () => dialog.close());
  dialog.addEventListener("close", () => {
    closing.abort();
    dialog.remove();
    if (!document.querySelector("dialog")) restoreFocus();
  });
  document.body.prepend(dialog);
  dialog.showModal();
}
