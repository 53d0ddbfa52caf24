// A group's members as a tree: the leader, and the standbys that replicate from it. A group with sites has one tree for each.

import { element, symbol, within } from "./parts.js";
import { lasting, percent, size } from "./format.js";

// A group without sites counts as one site without a name.
export function sitesOf(group) {
  const members = (site) => group.members.filter((member) => !site || member.site === site).map((member) => memberOf(member, group));
  if (!group.sites?.length) return [{ members: members() }];
  return group.sites.map((site) => ({
    name: site.name, isActive: site.is_active, isReachable: site.is_reachable, lag: siteLagOf(site), members: members(site.name),
  }));
}

function siteLagOf({ is_active, lag_s, lag_bytes }) {
  if (is_active || lag_s === null) return "";
  return lag_bytes === null ? `up to ${lasting(lag_s)} behind` : `${lasting(lag_s)} and ${size(lag_bytes)} behind`;
}

function memberOf(member, group) {
  const isCurrent = member.state !== "down" && member.is_reachable; // otherwise the position is stale, or only a checkpoint
  const replicates = isCurrent && group.engine !== "service" && member.role !== "witness";
  const isSync = Boolean(group.sync_set?.includes(member.name));
  const isStreaming = replicates && member.receiving && member.upstream === group.leader;
  const routing = [...member.routes.filter((vip) => vip.present), ...member.signposts.filter((endpoint) => endpoint.here)];
  return {
    name: member.name,
    role: member.role,
    title: titleOf(member, group, isSync),
    link: group.engine === "service" ? "independent" : isStreaming ? (isSync ? "sync" : "async") : "unlinked",
    problem: problemOf(member, group.writes),
    values: [
      ...(replicates ? [...lagOf(member), ...positionOf(member, group.engine)] : []),
      ...routing.map((endpoint) => ["serves", endpoint.name]),
    ],
    notes: [member.last_error && `Last error: ${member.last_error}`, progressOf(member.rebuild)].filter(Boolean),
    host: [member.address, member.agent_version && `quorate ${member.agent_version}`].filter(Boolean).join(" · "),
  };
}

// The member's own agent may not yet have reported what the others see.
function problemOf(member, writes) {
  if (member.healthy && writes?.taken === false && writes.node === member.name) return writes.sentence;
  return (!member.diverged && member.summary) || member.problem;
}

function titleOf(member, group, isSync) {
  if (member.role !== "standby" || group.engine === "service") return member.role;
  return `${isSync ? "sync" : "async"} ${["redis", "sentinel"].includes(group.engine) ? "replica" : "standby"}`;
}

function lagOf(member) {
  if (member.role !== "standby") return [];
  const lag = [member.lag_bytes === null ? "" : size(member.lag_bytes), member.lag_s >= 1 ? lasting(member.lag_s) : ""]
    .filter(Boolean)
    .join(", ");
  return [["lag", lag || "unknown"], ...(member.replay_lag_bytes ? [["replay lag", size(member.replay_lag_bytes)]] : [])];
}

// Returns the replication position in the form in which the server itself prints it.
function positionOf(member, engine) {
  if (!member.position_text) return [];
  const [timeline, high, low] = member.position_text.split("/");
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
    const withRole = members.filter((member) => member.role === role);
    return withRole.length ? within("ul", role, ...withRole.map((member) => within("li", member.link, card(member)))) : null;
  };
  return within("div", "topology", list("leader"), list("standby"), list("witness"));
}

function card(member) {
  const level = member.problem ? "bad" : "good";
  const value = ([name, text]) => within("span", "value", element("span", name), " ", element("b", text));
  return within(
    "div", "member",
    within(
      "p", "who",
      symbol(level), element("strong", member.name), element("span", member.title, "role"), element("span", member.host, "small"),
    ),
    element("p", member.problem || "healthy", member.problem ? "bad" : "unseen"),
    within("p", "values", ...member.values.map(value)),
    ...member.notes.map((note) => element("p", note, "small")),
  );
}
