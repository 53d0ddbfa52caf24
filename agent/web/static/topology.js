// A group's members as a tree: the leader, and the standbys that replicate from it. A group with sites has one tree for each.

import { element, symbol, value, within } from "./parts.js";

// A group without sites counts as one site without a name.
export function sitePart({ name, is_active, is_reachable, lag, members }) {
  if (!name) return topology(members);
  const head = within(
    "h3", null, element("span", `Site ${name}`), is_active ? element("span", "active", "role") : null,
    is_reachable ? null : element("span", "unreachable", "bad"), element("span", lag, "small"),
  );
  return within("section", is_active ? "site active" : "site", head, topology(members));
}

function topology(members) {
  const list = (role) => {
    const withRole = members.filter((member) => member.role === role);
    return withRole.length ? within("ul", role, ...withRole.map((member) => within("li", member.link, card(member)))) : null;
  };
  return within("div", "topology", list("leader"), list("standby"), list("witness"));
}

function card({ name, title, host, level, problem, values }) {
  return within(
    "div", "member",
    within("p", "who", symbol(level), element("strong", name), element("span", title, "role"), element("span", host, "small")),
    element("p", problem || "healthy", problem ? level : "unseen"),
    within("p", "values", ...values.map(value)),
  );
}
