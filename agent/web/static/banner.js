// The incident banner, the tab's title and its icon.

import { byId, element, show, symbol, todo, within } from "./parts.js";
import { phrase } from "./view.js";

const SYMBOLS = { good: "✔", fair: "!", bad: "✖", unknown: "?" };

export function showBanner(banner, histories) {
  const { headline, steps, further, omitted } = banner;
  const lines = [banner.why, histories.get(banner.group)?.pause].filter(Boolean);
  show(byId("verdict"), [banner.symbol, headline, lines], () => [
    within("h1", null, symbol(banner.symbol), element("span", headline)), ...lines.map((line) => element("p", line, "why")),
  ]);
  show(byId("advice"), steps, () => steps.map((step) => todo(step)));
  show(byId("verdicts"), [further, omitted], () => further.length ? [
    within("ul", null, ...further.map(problem), omitted ? element("li", omitted, "small") : null),
  ] : []);
  const failovers = [...histories.values()].map(({ data }) => data?.failovers).filter(Boolean);
  show(byId("failovers"), failovers, () => failovers.map(failover));
  show(byId("said"), banner.announcement_key, () => [banner.announcement]); // a screen reader must not repeat it as an age grows
}

function problem(verdict) {
  const text = within("span", null, element("strong", verdict.sentence), " ", element("span", verdict.why, "small"));
  return within("li", null, symbol(verdict.symbol), text);
}

function failover({ headline, account }) {
  return within("p", null, symbol("fair"), within("span", null, element("strong", headline), element("span", phrase(account), "account")));
}

// Sets the banner's colour, and the tab's title and icon.
export function showLevel(level, title) {
  byId("banner").dataset.level = level;
  document.title = `${SYMBOLS[level]} ${title}`;
  const href = `/static/${level}.svg`;
  if (byId("icon").getAttribute("href") !== href) byId("icon").setAttribute("href", href);
}
