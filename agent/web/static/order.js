// The dialog for an operator's request, which is recorded with a reason. The token is kept only in memory.

import { request } from "./source.js";

const QUESTIONS = {
  switchover: (name) => [`Switch ${name} over`, "Clients will be disconnected briefly. No committed write is lost.", "Switch over"],
  pause: (name) => [`Pause ${name}`, "Automatic failover will be off until you resume the group.", "Pause"],
  resume: (name) => [`Resume ${name}`, "Automatic failover will be turned back on.", "Resume"],
};
const POLL_MS = 500;
const TIMEOUT_MS = 120000;
const dialog = document.getElementById("order");
const form = dialog.querySelector("form");
const part = (name) => document.getElementById(`order-${name}`);
let current = null;

// Opens the dialog. `send` performs the request and returns a message about its result. `targets` are the nodes to choose from, and
// `asksReason` is whether a reason is recorded. The request is confirmed twice, unless it `isHarmless`.
function openDialog({ title, question, go, targets = [], why: asksReason, asksDuration = false, isHarmless = false, send }) {
  current = { go, send, sure: isHarmless };
  part("title").textContent = title;
  part("question").textContent = question;
  part("answer").textContent = "";
  part("go").textContent = isHarmless ? go : `${go}…`;
  part("go").disabled = false;
  part("leave").textContent = "Cancel";
  part("to").hidden = targets.length === 0;
  part("for").hidden = !asksDuration;
  part("why").hidden = !asksReason;
  form.elements.node.replaceChildren(new Option("best candidate", ""), ...targets.map((name) => new Option(name)));
  dialog.showModal();
}

export function askFor(kind, group) {
  const [title, question, go] = QUESTIONS[kind](group.name);
  // The members of a standby site with its own coordinator can be promoted only with `quorate switchover --site`.
  const standbySiteNodes = (group.sites ?? [])
    .filter((site) => site.coordinator_up !== null && !site.is_active)
    .flatMap((site) => site.nodes);
  const standbys = group.members
    .filter((member) => member.role === "standby" && !standbySiteNodes.includes(member.name))
    .map((member) => member.name);
  const targets = kind === "switchover" && !group.sentinels.length ? standbys : [];
  const warnings = kind === "switchover" ? (group.warnings ?? []).map((warning) => `Warning: ${warning}.`) : [];
  openDialog({ title, question: [question, ...warnings].join(" "), go, targets, why: true, send: () => submitRequest(kind, group.name) });
}

export function askToApprove(run) {
  const question = `${run.alert}: ${run.sentence}. All conditions are checked again before each step.`;
  const send = async () => {
    await post(`/api/v1/remediations/${encodeURIComponent(run.identity)}/approve`, {});
    return "Approved. The run continues.";
  };
  openDialog({ title: `Approve ${run.remediation} on ${run.node}`, question, go: "Approve", why: false, send });
}

export function askToSilence(check) {
  const question = "It keeps running, but causes no notification, alert or remediation on any node. Failovers are not affected.";
  const send = async () => {
    await post("/api/v1/silences", { checks: [check], duration_s: Number(form.elements.duration_s.value), why: form.elements.why.value });
    return `${check} is silenced.`;
  };
  openDialog({ title: `Silence ${check}`, question, go: "Silence", why: true, asksDuration: true, isHarmless: true, send });
}

export function askToEndSilence(check) {
  const send = async () => {
    await post("/api/v1/silences/end", { checks: [check] });
    return "The silence has ended.";
  };
  const question = "A problem of this check will be reported again.";
  openDialog({ title: `End the silence of ${check}`, question, go: "End the silence", why: false, isHarmless: true, send });
}

part("leave").addEventListener("click", () => dialog.close());

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  if (!current.sure) {
    current.sure = true;
    part("go").textContent = `Yes, ${current.go.toLowerCase()} now`;
    return;
  }
  part("go").disabled = true;
  part("leave").textContent = "Close";
  try {
    part("answer").textContent = await current.send();
  } catch (error) {
    part("answer").textContent = error.message;
    part("go").disabled = false;
  }
});

function headers() {
  const token = form.elements.token.value;
  return { "Content-Type": "application/json", ...(token ? { Authorization: `Bearer ${token}` } : {}) };
}

const post = (path, body) => request(path, { method: "POST", headers: headers(), body: JSON.stringify(body) });

async function submitRequest(kind, group) {
  const { node, why } = form.elements;
  const target = kind === "switchover" && node.value ? { node: node.value } : {};
  const { identity } = await post("/api/v1/intents", { kind, group, why: why.value, ...target });
  const path = `/api/v1/intents/${encodeURIComponent(group)}/${encodeURIComponent(identity)}`;
  const deadline = Date.now() + TIMEOUT_MS;
  while (Date.now() < deadline) {
    part("answer").textContent = "The request was submitted. Waiting for the leader.";
    const intent = await request(path, { headers: headers() });
    if (intent.outcome) return intent.outcome === "expired" ? intent.sentence : `${intent.outcome}: ${intent.sentence}`;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  return "The request has not finished yet. Check the status of the group.";
}
