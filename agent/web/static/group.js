// One failover group: its state, topology, history and the operator's commands.

import { button, byId, element, folded, paragraph, show, symbol, todo, within } from "./parts.js";
import { changesList } from "./changes.js";
import { askFor, GROUP_REQUESTS } from "./requests.js";
import { jobParts, protectionParts } from "./protection.js";
import { sitePart } from "./topology.js";

function emptyCard(name) {
  const part = (className) => element("div", null, className);
  const current = within("div", null, ...["members", "next", "job", "details"].map(part));
  const head = within("header", null, element("h2"), part("orders"));
  const card = within("article", "card", head, part("verdict"), within("div", "columns", current, part("past")), part("protection"));
  card.id = `group ${name}`;
  card.setAttribute("aria-label", name);
  return card;
}

export function showGroup(group, history) {
  const { name, level, subtitle, verdict, details } = group;
  const card = byId(`group ${name}`) ?? emptyCard(name);
  const part = (className) => card.querySelector(`.${className}`);
  card.dataset.level = level;
  show(card.querySelector("h2"), [level, subtitle], () => [symbol(level), element("span", name), element("span", subtitle, "small")]);
  show(part("verdict"), [verdict, level, history.pause], () => verdict === null ? [] : [
    within("p", null, element("strong", verdict.sentence, level)),
    ...[verdict.why, history.pause].filter(Boolean).map((text) => element("p", text)),
    ...verdict.steps.map((step) => todo(step)),
  ]);
  show(part("next"), group.lines, () => group.lines.map(paragraph));
  show(part("members"), group.sites, () => group.sites.map(sitePart));
  show(part("past"), history, () => changesList(name, history));
  show(part("orders"), [group.requests, group.seen], () => group.requests.map((request) => requestButton(request, group)));
  show(part("job"), group.job, () => jobParts(group.job));
  show(part("protection"), group.protection, () => protectionParts(name, group.protection));
  show(part("details"), details, () => [
    folded(`${name} details`, "Epoch, lease, votes and fencing", ...details.map((fact) => element("p", fact, "small"))),
  ]);
  return card;
}

function requestButton(request, group) {
  const label = `${GROUP_REQUESTS[request.kind].go}…`;
  const result = button(label, () => askFor(request, group));
  result.setAttribute("aria-label", `${label} ${group.name}`);
  return result;
}
