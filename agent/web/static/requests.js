// The requests that an operator can make.

import { openDialog } from "./dialog.js";
import { RequestError } from "./source.js";

export const GROUP_REQUESTS = {
  switchover: { go: "Switch over", question: "Clients will be disconnected briefly. No committed write is lost." },
  pause: { go: "Pause", question: "Automatic failover will be off until you resume the group." },
  resume: { go: "Resume", question: "Automatic failover will be turned back on." },
};
const POLL_MS = 500;
const TIMEOUT_MS = 120000;

export function askFor({ kind, targets, warnings }, { name, seen }) {
  const { go, question } = GROUP_REQUESTS[kind];
  const send = async ({ get, post }, { node, why }, showProgress) => {
    const { identity } = await post("/api/v1/intents", { kind, group: name, node: node || null, why });
    return outcomeOf(() => get(`/api/v1/intents/${encodeURIComponent(name)}/${encodeURIComponent(identity)}`), showProgress);
  };
  const text = [question, ...warnings.map((warning) => `Warning: ${warning}.`)].join(" ");
  openDialog({ title: `${go} ${name}`, question: text, go, seen, send, targets, asksReason: true });
}

async function outcomeOf(readIntent, showProgress) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (Date.now() < deadline) {
    const { outcome, sentence } = await readIntent().catch((error) => {
      throw new RequestError(`The request was submitted, but its outcome is unknown. ${error.message}`);
    });
    if (outcome === "done") return `Done: ${sentence}`;
    if (outcome) throw new RequestError(`${outcome === "refused" ? "Refused" : "Not completed"}: ${sentence}`);
    showProgress(`The request was submitted, and is waiting${sentence ? `: ${sentence}` : " for the leader"}.`);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  throw new RequestError("The request has not finished yet. Check the status of the group");
}

export function askToApprove({ identity, name, question, seen }) {
  const send = async ({ post }) => {
    await post(`/api/v1/remediations/${encodeURIComponent(identity)}/approve`, {});
    return "Approved. The run continues";
  };
  openDialog({ title: `Approve ${name}`, question: `${question}. All conditions are checked again before each step.`, go: "Approve", seen, send });
}

export function askToSilence({ name, seen }) {
  const question = "It keeps running, but causes no notification, alert or remediation on any node. Failovers are not affected.";
  const send = async ({ post }, { duration_s, why }) => {
    await post("/api/v1/silences", { checks: [name], duration_s: Number(duration_s), why });
    return `${name} is silenced`;
  };
  openDialog({ title: `Silence ${name}`, question, go: "Silence", seen, send, asksReason: true, asksDuration: true, isHarmless: true });
}

export function askToEndSilence({ name, seen }) {
  const question = "A problem of this check will be reported again.";
  const send = async ({ post }) => {
    await post("/api/v1/silences/end", { checks: [name] });
    return "The silence has ended";
  };
  openDialog({ title: `End the silence of ${name}`, question, go: "End the silence", seen, send, isHarmless: true });
}
