// A group's members as a tree: the leader, and the standbys that replicate from it. A group with sites has one tree for each.

import { element, symbol, within } from "./parts.js";
import { lasting, percent, size } from "./format.js";

// A group without sites counts as one site without a name.
export function sitesOf(group) {
  const members = (site) => group.members.filter((one) => !site || one.site === site).map((one) => memberOf(one, group));
  if (!group.sites?.length) return [{ members: members() }];
  return group.sites.map((site) => ({
    name: site.name, isActive: site.is_active, isReachable: site.is_reachable, lag: siteLagOf(site), members: members(site.name),
  }));
}

function siteLagOf({ is_active, lag_s, lag_bytes }) {
  if (is_active || lag_s === null) return "";
  return lag_bytes === null ? `up to ${lasting(lag_s)} behind` : `${lasting(lag_s)} and ${size(lag_bytes)} behind`;
}

function memberOf(one, group) {
  const isCurrent = one.state !== "down" && one.is_reachable; // otherwise the position is stale, or only a checkpoint
  const replicates = isCurrent && group.engine !== "service" && one.role !== "witness";
  const isSync = Boolean(group.sync_set?.includes(one.name));
  const pointing = [...one.routes.filter((route) => route.present), ...one.signposts.filter((signpost) => signpost.here)];
  return {
    name: one.name,
    role: one.role,
    title: titleOf(one, group, isSync),
    link: replicates && one.receiving && one.upstream === group.leader ? (isSync ? "sync" : "async") : "unlinked",
    problem: problemOf(one, group.writes),
    values: [...(replicates ? [...lagOf(one), ...positionOf(one, group.engine)] : []), ...pointing.map((each) => ["serves", each.name])],
    notes: [one.last_error && `Last error: ${one.last_error}`, progressOf(one.rebuild)].filter(Boolean),
    host: [one.address, one.agent_version && `quorate ${one.agent_version}`].filter(Boolean).join(" · "),
  };
}

// The member's own agent may not yet have reported what the others see.
function problemOf(one, writes) {
  return one.healthy && writes?.taken === false && writes.node === one.name ? writes.sentence : one.problem;
}

function titleOf(one, group, isSync) {
  if (one.role !== "standby" || group.engine === "service") return one.role;
  return `${isSync ? "sync" : "async"} ${["redis", "sentinel"].includes(group.engine) ? "replica" : "standby"}`;
}

function lagOf(one) {
  if (one.role !== "standby") return [];
  const lag = [one.lag_bytes === null ? "" : size(one.lag_bytes), one.lag_s >= 1 ? lasting(one.lag_s) : ""].filter(Boolean).join(", ");
  return [["lag", lag || "unknown"], ...(one.replay_lag_bytes ? [["replay lag", size(one.replay_lag_bytes)]] : [])];
}

// Returns the replication position in the form in which the server itself prints it.
function positionOf(one, engine) {
  if (!one.position_text) return [];
  const [timeline, high, low] = one.position_text.split("/");
  if (engine === "postgres") return [["timeline", timeline], ["LSN", `${high}/${low}`]];
  return [["offset", parseInt(high, 16) * 2 ** 32 + parseInt(low, 16)]];
}

function progressOf(rebuild) {
  if (!rebuild) return "";
  const { phase, done_bytes, total_bytes } = rebuild;
  if (!total_bytes) return done_bytes ? `${phase}, ${size(done_bytes)}` : phase;
  return `${phase}, ${size(done_bytes)} of ${size(total_bytes)} (${percent(Math.min(1, done_bytes / total_bytes))})`;
}

export function sitePart({ name, isActive, isReachable, lag, members }) {
  if (!name) return topology(members);
  const head = within(
    "h3", null, element("span", `Site ${name}`), isActive ? element("span", "active", "role") : null,
    isReachable ? null : element("span", "unreachable", "bad"), element("span", lag, "small"),
  );
  return within("section", isActive ? "site active" : "site", head, topology(members));
}

function topology(members) {
  const list = (role) => {
    const some = members.filter((one) => one.role === role);
    return some.length ? within("ul", role, ...some.map((one) => within("li", one.link, card(one)))) : null;
  };
  return within("div", "topology", list("leader"), list("standby"), list("witness"));
}

function card(one) {
  const level = one.problem ? "bad" : "good";
  const value = ([name, text]) => within("span", "value", element("span", name), " ", element("b", text));
  return within(
    "div", "member",
    within("p", "who", symbol(level), element("strong", one.name), element("span", one.title, "role"), element("span", one.host, "small")),
    element("p", one.problem || "healthy", one.problem ? "bad" : "unseen"),
    within("p", "values", ...one.values.map(value)),
    ...one.notes.map((note) => element("p", note, "small")),
  );
}
