// Shows a plan and the differences between files, for the Deploy and History views.

import { h, withCode } from "./dom.js";
import { mayOperate } from "./session.js";

const SIGNS = { create: ["+", "good"], update: ["~", "busy"], replace: ["±", "bad"], remove: ["−", "bad"], keep: ["!", "idle"] };
const LINES = { "+": "added", "-": "removed", "@": "muted" };

/** Returns a summary of a plan's changes, such as `1 to create, 2 to update`; "" if it has none. */
export function summary(plan) {
  return Object.entries(plan.counts).filter(([action, count]) => count && action !== "unchanged").map(([action, count]) => `${count} to ${action}`).join(", ");
}

/** A plan's changes, in the order in which they are made. */
export function waves(plan) {
  const records = (plan.dns_records ?? []).map((each) => ({ ...each, kind: "DNS records for", sentences: [] }));
  const found = [...plan.waves, records].map((wave) => wave.filter((each) => each.action !== "unchanged")).filter((wave) => wave.length);
  return h("ol", { class: "waves" }, found.map((wave, i) => h("li", { key: `wave ${i}` }, found.length > 1 && h("h3", {}, i ? "Then" : "First"), h("ul", {}, wave.map(change)))));
}

function change({ action, kind, name, reason, sentences, pause, addresses = [] }) {
  const [sign, state] = SIGNS[action];
  return h(
    "li",
    { class: `change ${state}`, key: `${kind}/${name}` },
    h("p", {}, h("span", { class: "sign", "aria-hidden": "true" }, sign), h("span", { class: "muted" }, `${action} ${kind} `), h("strong", { class: "break" }, name)),
    addresses.length > 0 && h("p", { class: "small break" }, addresses.join(", ")),
    reason && h("p", { class: "muted small" }, withCode(reason)),
    sentences.map((text) => h("p", { class: "sentence break" }, text)),
    pause && h("p", { class: "muted small" }, withCode(`Pauses: ${pause}`)),
  );
}

/** Lets an operator ask for the values, which the server otherwise leaves out of plans and diffs. */
export function revealButton(stack, plan, isRevealed, choose) {
  const hasDetails = plan.files?.length > 0 || plan.waves.flat().some((each) => each.sentences.length > 0);
  return hasDetails && mayOperate(stack) && h("p", { key: "reveal" }, h("button", { class: "link", onclick: () => choose(!isRevealed) }, isRevealed ? "Hide values" : "Show values"));
}

/** One unified diff for each of the `{name, lines}`. */
export function fileDiffs(files) {
  return files.map(({ name, lines }) =>
    h("figure", { class: "file-diff", key: `file ${name}` }, h("figcaption", { class: "break" }, name), h("pre", {}, lines.map((line) => h("span", { class: LINES[line[0]] }, line.replace(/^@@ \S+ \+(\d+).*/, "Line $1"))))),
  );
}
