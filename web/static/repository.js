// The git repository that a stack is deployed from: its state, its last commit and the last error.

import { act, fetchJson } from "./api.js";
import { buttonRow, dialog } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { notify } from "./notices.js";
import { describeChange, outsideFiles } from "./outside-files.js";
import { badge, facts, formatDuration, linkTo } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { cancelButton, logButton } from "./release.js";
import { changeRepository } from "./repository-form.js";
import { mayOperate } from "./session.js";
import { changed, read } from "./store.js";
import { withSeen } from "./transport.js";

const TONES = { preparing: "busy", following: "good", retrying: "bad", paused: "busy", "not following": "idle" };
const OUTCOMES = { succeeded: "good", failed: "bad", "rolled back": "bad", superseded: "idle" };

export const repositories = () => read("/api/repositories").value ?? [];

export const repositoryBadge = ({ state, preparing }) => badge({ tone: TONES[state], label: `${state} ${preparing}`.trim() });

const disconnect = (stack) => confirmPlan(`Disconnect ${stack} from its repository?`, "DELETE", `/api/stacks/${encodeURIComponent(stack)}/repository`, { yes: "Disconnect", done: `Disconnected ${stack}.` });

/** Shows the latest commit with its plan, and deploys that commit. */
function deployLatest(stack, outsideChanges) {
  const path = `/api/stacks/${encodeURIComponent(stack)}/repository`;
  /** @type {{commit?: string, subject?: string, plan?: string} | null} It is empty if the commit cannot be planned. */
  let latest = null;
  let [problem, keepsChanges, isBusy] = ["", true, false];
  const plan = async () => {
    latest = null;
    latest = await fetchJson("GET", `${path}/latest`).catch((error) => {
      problem = error.message;
      return {};
    });
    changed();
  };
  const deploy = async (close) => {
    isBusy = true;
    changed();
    try {
      await fetchJson("POST", withSeen(`${path}/deploy`, latest?.commit), { keep_changes: keepsChanges && outsideChanges.length > 0 });
      notify(`Deploying the latest commit to ${stack}.`);
      close();
    } catch (error) {
      problem = Object(error).message;
      if (Object(error).more?.changed) plan();
    }
    isBusy = false;
    changed();
  };
  const onchange = (event) => {
    keepsChanges = event.target.checked;
  };
  const content = (close) => [
    latest?.commit && h("div", { class: "stack", key: "plan" }, h("p", { class: "break" }, h("code", {}, latest.commit.slice(0, 7)), ` ${latest.subject}`), h("pre", { tabindex: "0" }, latest.plan)),
    outsideChanges.length > 0 && h("div", { class: "field", key: "keep" }, h("label", { class: "checkbox" }, h("input", { type: "checkbox", checked: keepsChanges, onchange }), "Keep the changes that were made outside the files"), h("small", { class: "muted" }, outsideChanges.map(describeChange).join("; "))),
    h("p", { class: "bad-text", key: "problem", role: "alert" }, withCode(problem)),
    (isBusy || !latest) && h("progress", { key: "progress", "aria-label": "Reading the repository" }),
    buttonRow(close, h("button", { class: "button primary", disabled: isBusy || !latest, onclick: () => isBusy || deploy(close) }, latest && !latest.commit ? "Deploy without a plan" : "Deploy")),
  ];
  plan();
  return dialog(`Deploy the latest commit to ${stack}`, content, { wide: true });
}

export function deployButton({ stack, preview_of: original }) {
  const outsideChanges = outsideFiles(stack).changes ?? [];
  // A preview gets each commit of its branch anyway.
  const onclick = () => (original ? act("POST", `/api/stacks/${encodeURIComponent(stack)}/repository/deploy`, {}, `Deploying the latest commit to ${stack}.`) : deployLatest(stack, outsideChanges));
  return mayOperate(stack) && h("button", { class: "button primary", key: "deploy", onclick }, "Deploy latest commit");
}

export function repositoryCard(repository) {
  const { stack, state, commit, revision, failure, error, outcome, live, preparing, trouble: checkError, follow, paused, poll } = repository;
  const button = (label, action, done) => h("button", { class: "button", key: action, onclick: () => act("POST", `/api/stacks/${encodeURIComponent(stack)}/repository/${action}`, {}, done) }, label);
  return h(
    "section",
    { class: "card stack", key: "repository", "aria-label": "Git repository" },
    h(
      "div",
      { class: "row" },
      h("h2", {}, "Git repository"),
      repositoryBadge(repository),
      h("span", { class: "grow" }),
      (preparing || failure) && logButton(stack, { commit: preparing || commit }),
      preparing && cancelButton(stack, { commit: preparing }),
      mayOperate(stack) && [
        follow && (paused ? button("Resume", "resume", `New commits are deployed to ${stack} again.`) : button("Pause", "pause", `New commits are not deployed to ${stack} until you resume.`)),
        !repository.preview_of && h("button", { class: "button", key: "settings", onclick: () => changeRepository(stack) }, "Settings"),
        !repository.preview_of && h("button", { class: "button destructive", key: "disconnect", onclick: () => disconnect(stack) }, "Disconnect"),
      ],
    ),
    checkError && h("p", { class: "bad-text break", key: "error" }, "The last check failed: ", withCode(checkError)),
    !failure && !revision && error && h("p", { class: "bad-text break", key: "outcome" }, `Commit ${commit} failed: `, withCode(error)),
    failure && h("div", { key: "failure" }, h("p", { class: "bad-text" }, `Commit ${commit} cannot be deployed. The stack was not changed.`), h("pre", { class: "error-text" }, withCode(failure))),
    repository.redeploy_failure && h("div", { key: "redeploy" }, h("p", { class: "bad-text" }, `Commit ${live} cannot be deployed again. The stack was not changed.`), h("pre", { class: "error-text" }, withCode(repository.redeploy_failure))),
    state === "preparing" && h("progress", { key: "progress", "aria-label": "Preparing the commit" }),
    repository.warnings.map((text) => h("p", { class: "muted break" }, "Warning: ", withCode(text))),
    facts([
      ["URL", h("span", { class: "break" }, repository.url)],
      ["Branch or tag", repository.ref || "The default branch"],
      ["Directory", repository.path],
      ["Previews of", repository.previews.join(", ")],
      ["Checked", follow && !paused && (poll ? `Every ${formatDuration(poll)}, and at each webhook` : "At each webhook")],
      ["Live commit", live ? [h("code", {}, live), " ", repository.live_failed && badge({ tone: "bad", label: "failed" })] : "None"],
      ["Newest commit", commit && [h("code", {}, commit), revision > 0 && [" became ", h("a", { href: `${linkTo.history(stack)}/${revision}` }, `revision ${revision}`)], " ", outcome && badge({ tone: OUTCOMES[outcome] ?? "busy", label: outcome })]],
      ["Connected by", `${repository.author}${repository.privileged ? ", with access to all stacks and nodes" : ""}`],
    ]),
  );
}
