// Draws the parts of a stack's or service's summary (see web/summaries.py) that several views show.

import { h } from "./dom.js";
import { linkTo, since } from "./parts.js";

const OUTCOMES = { succeeded: "", pre_deploy: " running pre_deploy" };

/** Lists addresses, as links where a browser can open them. Those beyond `limit` are only counted. */
export function addressList(addresses = [], limit = Infinity) {
  if (addresses.length === 0) return "";
  const item = ({ url, link, note, service }) =>
    h("li", { key: `${service} ${url}`, title: service }, link ? h("a", { href: url, target: "_blank", rel: "noreferrer" }, url) : url, note && h("span", { class: "muted" }, ` (${note})`));
  return h("ul", { class: "addresses", "aria-label": "Addresses" }, addresses.slice(0, limit).map(item), addresses.length > limit && h("li", { key: "more", class: "muted" }, `and ${addresses.length - limit} more`));
}

/** Returns a stack's newest revision and its age, as in `Revision 2 failed, 5 min ago`. */
export function revisionText({ id, revision }) {
  if (!revision) return "";
  const { number, state, at } = revision;
  return [h("a", { href: `${linkTo.history(id)}/${number}` }, `Revision ${number}`), revision.is_at_checkpoint ? " taking a checkpoint" : (OUTCOMES[state] ?? ` ${state}`), at > 0 && [", ", since(at), " ago"]];
}
