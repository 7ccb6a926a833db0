// One release of a stack: its warnings, its build and migration logs, and cancelling it.

import { cluster } from "./cluster.js";
import { inform } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { plain } from "./logtext.js";
import { linkTo } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { mayDeploy } from "./session.js";
import { read } from "./store.js";

const PHASES = { build: "Build", pre_deploy: "Migration (pre_deploy)", task: "Failed task" };

const pathOf = (stack, resource) => `/api/stacks/${encodeURIComponent(stack)}/${resource}`;
/** A release is a revision, or a commit that has not become one. */
const nameOf = ({ number, commit }) => (number ? `revision ${number}` : `commit ${commit}`);

export const readHistory = (stack) => read(pathOf(stack, "revisions"));

/** Whether the stack's page already shows a problem for this service. */
function reportsProblem(name) {
  const { problem, notice } = cluster.status("service", cluster.named("service", name)?.id);
  return Boolean(problem ? !problem.minor : notice);
}

/** Shows the newest release while it is in progress, if it has warnings, or if it failed and no service says why. */
export function releaseCard(stack) {
  const [newest, previous] = readHistory(stack).value?.revisions.filter(({ number }) => number) ?? [];
  const revision = newest?.state === "succeeded" && previous?.rolled_back_by === newest.number ? previous : newest;
  if (!revision) return null;
  const error = !reportsProblem(revision.failed_service) && revision.error;
  if (!(revision.going || error || revision.warnings.length)) return null;
  const state = revision.going ? "is in progress" : revision.error ? `failed${revision.rolled_back_by ? " and was rolled back" : ""}` : "has warnings";
  return h(
    "section",
    { class: "card stack", key: "release", "aria-label": "Latest release" },
    h(
      "div",
      { class: "row" },
      h("h2", {}, h("a", { href: `${linkTo.history(stack)}/${revision.number}` }, `Revision ${revision.number} ${state}`)),
      h("span", { class: "grow" }),
      logButton(stack, revision),
      revision.going && cancelButton(stack, revision),
    ),
    error && h("p", { class: "bad-text break" }, withCode(error)),
    error && revision.output && h("pre", { class: "error-text" }, revision.output),
    revision.warnings.map((warning) => h("p", { class: "break" }, "Warning: ", withCode(warning))),
  );
}

export function cancelButton(stack, release) {
  const body = release.number ? { number: release.number } : { commit: release.commit };
  const onclick = () => confirmPlan(`Cancel ${nameOf(release)} of ${stack}?`, "POST", pathOf(stack, "cancel"), { yes: "Cancel release", no: "Let it continue", danger: true, body, done: `Cancelled ${nameOf(release)}.` });
  return mayDeploy(stack) && h("button", { class: "button", key: "cancel", onclick }, icon("stop"), "Cancel release");
}

export function logButton(stack, release) {
  return mayDeploy(stack) && h("button", { class: "button", key: "log", onclick: () => showLog(stack, release) }, icon("logs"), "Release log");
}

function showLog(stack, release) {
  const query = release.number ? `number=${release.number}` : `commit=${encodeURIComponent(release.commit)}`;
  const content = () => {
    const { value: log, error } = read(pathOf(stack, `release-log?${query}`));
    const status = log?.running ? "The release is in progress." : log?.sections.length === 0 && "No build or migration output was recorded.";
    return [h("div", { class: "stack" }, log?.sections.map(logSection)), h("p", { class: "muted", role: "status" }, error ? withCode(error) : log ? status : "Loading …")];
  };
  return inform(`Log of ${nameOf(release)}`, content, { wide: true });
}

function logSection({ phase, service, text }) {
  const title = service === "(checkpoint)" ? "Checkpoint" : [PHASES[phase] ?? phase, service].filter(Boolean).join(" of ");
  return h("section", { class: "release-log" }, h("h3", { class: "break" }, title), h("pre", { tabindex: "0" }, h("span", {}, text.split("\n").map(plain).join("\n"))));
}
