// What the Deploy view shows beside its editor: what has changed meanwhile, the plan, and the deploy's progress.

import { fileDiffs, revealButton, summary, waves } from "./changes.js";
import { cluster } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { draft } from "./draft.js";
import { describeChange, outsideFiles } from "./outside-files.js";
import { linkTo, plural } from "./parts.js";
import { readHistory } from "./release.js";
import { follow, read } from "./store.js";
import { addressList } from "./summary.js";

const warningLine = (text) => h("p", { class: "plan-warning" }, withCode(text));

/** Shows how the stack has changed since the draft's files were opened, if it has. */
export function newerChanges(reopen) {
  if (draft.base?.stack !== draft.stack) return null;
  const { stack, number, changes: known = [] } = draft.base;
  const current = readHistory(stack).value?.current;
  const diff = number > 0 && current > number && read(`/api/stacks/${encodeURIComponent(stack)}/revisions/${current}/diff?from=${number}`).value;
  const outside = (outsideFiles(stack).changes ?? []).map(describeChange).filter((text) => !known.map(describeChange).includes(text));
  if (!diff && outside.length === 0) return null;
  return h(
    "section",
    { class: "card stack", key: "newer", "aria-label": "Changed in the meantime" },
    h("h2", {}, "Changed in the meantime"),
    h("p", {}, `The files in the editor lack these changes to ${stack}.`),
    diff && [waves(diff), fileDiffs(diff.files)],
    outside.map(warningLine),
    h("div", { class: "row" }, h("button", { class: "button", onclick: reopen }, "Open the current files")),
  );
}

export function planPanel(plan, busy, reveal, deploy) {
  if (!plan) return h("p", { class: "muted hint" }, "The plan appears here: what the deploy would create, update and remove, in order. Nothing changes until you confirm.");
  const changes = summary(plan);
  const newer = draft.base?.stack === plan.stack && plan.replaces?.number > draft.base.number && plan.replaces;
  return [
    h("h2", {}, changes ? `Changes: ${changes}` : `${plan.stack} is up to date`),
    newer && h("p", { class: "refused" }, h("a", { href: `${linkTo.history(plan.stack)}/${newer.number}` }, `Revision ${newer.number}`), ` (${newer.description}${newer.author && `, by ${newer.author}`}) was deployed after you opened these files. Deploying them overwrites its changes.`),
    plan.refused && h("p", { class: "refused" }, withCode(`This deploy would be rejected: ${plan.refused}`)),
    plan.notes.map(warningLine),
    plan.entered_variables.length > 0 && h("p", {}, withCode(`Variables to store: ${plan.entered_variables.map((name) => `\`${name}\`${plan.replaced_variables.includes(name) ? " (replaces the stored value)" : ""}`).join(", ")}`)),
    revealButton(plan.stack, plan, plan.isRevealed, reveal),
    waves(plan),
    h("div", { class: "row" }, h("button", { class: newer ? "button danger" : "button primary", disabled: busy !== "" || plan.refused !== "", onclick: deploy }, busy === "deploy" ? "Deploying …" : newer ? `Overwrite revision ${newer.number}` : changes ? `Deploy ${plan.stack}` : "Deploy anyway")),
  ];
}

/** Returns a release's latest progress. The last message is kept in `release.outcome`, because the stream ends with it. */
function readProgress(release) {
  const fold = (_, message) => {
    if (message.done || message.failed) release.outcome = message;
    return message;
  };
  if (release.outcome || release.services.length === 0) return { value: release.outcome, error: "" };
  return follow(`/api/progress?${new URLSearchParams({ stack: release.stack, revision: release.revision })}`, fold);
}

function serviceProgress({ name, running, desired, outdated, verb, verdict, reasons }, hasFailed) {
  // After a failure the stream has ended, while tasks go on starting and stopping.
  const now = hasFailed && cluster.status("service", cluster.named("service", name)?.id).summary;
  const count = now?.desired ? `${now.running}/${now.desired} running${outdated ? `, ${running} updated` : ""}` : `${running}/${desired} ${outdated ? "updated" : verb}`;
  return h(
    "li",
    { key: name },
    h("p", { class: "row" }, h("a", { href: `/services/${encodeURIComponent(name)}` }, name), h("span", { class: "grow" }), h("span", { class: "muted" }, count)),
    h("progress", { max: Math.max(1, desired), value: desired ? running : 1, class: verdict, "aria-label": name }),
    reasons.map((reason) => h("p", { class: "muted small break" }, withCode(reason))),
  );
}

/** `release` is the response to a deploy, with its `stack`. */
export function progressPanel(release) {
  const { stack, actions, warnings } = release;
  const { value, error } = readProgress(release);
  const { services = [], waiting = 0, done, failed } = value ?? {};
  const target = failed && readHistory(stack).value?.target;
  return [
    h("h2", {}, failed ? `${stack} did not converge` : done ? `${stack} is running` : release.services.length ? `Deploying ${stack}` : `${stack} is deployed`),
    error && h("p", { class: "bad-text" }, withCode(error)),
    done && !failed && addressList(cluster.get("stack", stack)?.addresses),
    warnings.map(warningLine),
    h("ul", { class: "stack services" }, services.map((service) => serviceProgress(service, failed))),
    !done && !failed && waiting > 0 && services.every((each) => each.verdict === "stable") && h("p", { class: "muted" }, `All tasks are running. Verifying that they are stable for ${plural(waiting, "more second")}.`),
    failed && h("pre", { class: "failed" }, withCode(failed)),
    (done ?? []).map((each) => h("p", { class: "muted" }, withCode(each))),
    h("details", {}, h("summary", {}, "Changes made"), h("pre", {}, actions.join("\n") || "No changes were needed.")),
    h(
      "div",
      { class: "row" },
      target && h("a", { class: "button primary", key: "back", href: `${linkTo.history(stack)}/${target}?rollback` }, "Roll back"),
      h("a", { class: "button", href: linkTo.stack(stack) }, "Show stack"),
      h("a", { class: "button", href: linkTo.history(stack) }, "Show history"),
      h("a", { class: "button", href: `/logs?of=${encodeURIComponent(stack)}` }, "Show logs"),
    ),
  ];
}
