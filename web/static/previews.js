// A stack's previews, and their removal.

import { byName, cluster } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { badge, conditionOfSummary, formatDuration, linkTo, listTable, since } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { mayOperate } from "./session.js";
import { addressList } from "./summary.js";

const SHOWN_BRANCHES = 5;

/** @typedef {{of: string, name: string, branch: string, created_at: number, expires_at: number | null, private: boolean, is_copy: boolean}} Preview */
/** @typedef {{id: string, level: string, state: string, running: number, desired: number, addresses: object[], preview: Preview}} Summary */

/** @param {string} stack @returns {Summary[]} */
export const previewsOf = (stack) =>
  cluster
    .all("stack")
    .filter((/** @type {Summary} */ each) => each.preview?.of === stack)
    .sort((/** @type {Summary} */ a, /** @type {Summary} */ b) => byName(a.preview.name, b.preview.name));

/** @param {Summary} summary */
export const removePreview = ({ id, preview }) => confirmPlan(`Remove the preview ${preview.name}?`, "DELETE", `/api/stacks/${encodeURIComponent(id)}?only=preview`, { yes: "Remove", done: `Removing the preview ${preview.name}.` });

/** @param {Preview} preview */
const expiry = (preview) => (preview.expires_at ? `in ${formatDuration(preview.expires_at - cluster.now())}` : "never");

/** The sentence at the top of a preview's own page. @param {Preview} preview */
export const previewText = (preview) =>
  h("p", { class: "muted break", key: "preview" }, preview.is_copy ? "A temporary copy of " : preview.private ? "A private preview of " : "A preview of ", h("a", { href: linkTo.stack(preview.of) }, preview.of), preview.branch && [", from the branch ", h("code", {}, preview.branch)], preview.expires_at ? `. It expires ${expiry(preview)}.` : ". It is kept.");

/** @param {Summary} summary */
function row(summary) {
  const { id, preview, addresses, state } = summary;
  const removable = mayOperate(id) && state !== "removing";
  return h(
    "tr",
    { key: id },
    h("td", { style: { "min-width": "10rem" } }, h("a", { class: "strong break", href: linkTo.stack(id) }, preview.name)),
    h("td", { "data-label": "State" }, badge(conditionOfSummary(summary))),
    h("td", { "data-label": "Addresses" }, addressList(addresses, 2)),
    h("td", { "data-label": "Branch", class: "break muted" }, preview.branch || "None"),
    h("td", { "data-label": "Age", class: "muted nowrap" }, since(preview.created_at)),
    h("td", { "data-label": "Expires", class: "muted nowrap" }, expiry(preview)),
    h("td", { class: "end" }, removable && h("span", { class: "tools" }, h("button", { class: "round", title: "Remove", "aria-label": `Remove the preview ${preview.name}`, onclick: () => removePreview(summary) }, icon("remove")))),
  );
}

/** Lists a stack's previews and the branches that wait for one, if it has either. @param {string} stack */
export function previewList(stack) {
  const previews = previewsOf(stack);
  const { waiting_branches: waiting = [], preview_obstacle: obstacle = "" } = cluster.get("stack", stack) ?? {};
  if (previews.length === 0 && !obstacle) return null;
  const names = waiting.slice(0, SHOWN_BRANCHES).join(", ") + (waiting.length > SHOWN_BRANCHES ? " and others" : "");
  return [
    previews.length > 0 && listTable(["Preview", "State", "Addresses", "Branch", "Age", "Expires"], previews.map(row), { actions: true, key: "previews", "aria-label": `Previews of ${stack}` }),
    obstacle && h("p", { class: "muted break", key: "obstacle" }, `No preview${names && ` of ${names}`}: `, withCode(obstacle)),
  ];
}
