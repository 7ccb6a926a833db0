// The git repository that a stack is deployed from: its state, its last commit and the last error.

import { act } from "./api.js";
import { confirm } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { form } from "./form.js";
import { outsideFiles } from "./outside-files.js";
import { badge, facts, formatDuration, linkTo } from "./parts.js";
import { cancelButton, logButton } from "./release.js";
import { changeRepository } from "./repository-form.js";
import { may } from "./session.js";
import { read } from "./store.js";

const TONES = { preparing: "busy", following: "good", retrying: "bad", paused: "busy", "not following": "idle" };
const OUTCOMES = { succeeded: "good", failed: "bad", "rolled back": "bad", superseded: "idle" };

export const repositories = () => read("/api/repositories").value ?? [];

export const repositoryBadge = ({ state, preparing }) => badge({ tone: TONES[state], label: `${state} ${preparing}`.trim() });

async function disconnect(stack) {
  const yes = await confirm(`Disconnect ${stack} from its repository?`, { text: "The stack keeps running, and new commits are no longer deployed.", yes: "Disconnect", danger: true });
  if (yes) await act("DELETE", `/api/stacks/${encodeURIComponent(stack)}/repository`, undefined, `Disconnected ${stack}.`);
}

async function deployLatest(stack, outsideChanges) {
  const hint = outsideChanges.map(({ service, text }) => `${service}: ${text}`).join("; ");
  const field = { name: "keep_changes", label: "Keep the changes that were made outside the files", type: "checkbox", value: true, hint };
  const choice = hint ? await form(`Deploy the latest commit to ${stack}`, [field], { yes: "Deploy" }) : {};
  if (choice) await act("POST", `/api/stacks/${encodeURIComponent(stack)}/repository/deploy`, choice, `Deploying the latest commit to ${stack}.`);
}

export function deployButton({ stack }) {
  const outsideChanges = outsideFiles(stack).changes ?? [];
  return may("operator") && h("button", { class: "button primary", key: "deploy", onclick: () => deployLatest(stack, outsideChanges) }, "Deploy latest commit");
}

export function repositoryCard(repository) {
  const { stack, commit, revision, failure, error, outcome, live, preparing, trouble: checkError, follow, paused, poll } = repository;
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
      (preparing || failure) && logButton(stack, { commit }),
      preparing && cancelButton(stack, { commit }),
      may("operator") && [
        follow && (paused ? button("Resume", "resume", `New commits are deployed to ${stack} again.`) : button("Pause", "pause", `New commits are not deployed to ${stack} until you resume.`)),
        !repository.preview_of && h("button", { class: "button", key: "settings", onclick: () => changeRepository(repository) }, "Settings"),
        !repository.preview_of && h("button", { class: "button destructive", key: "disconnect", onclick: () => disconnect(stack) }, "Disconnect"),
      ],
    ),
    checkError && h("p", { class: "bad-text break", key: "error" }, "The last check failed: ", withCode(checkError)),
    !failure && !revision && error && h("p", { class: "bad-text break", key: "outcome" }, `Commit ${commit} failed: `, withCode(error)),
    failure && h("div", { key: "failure" }, h("p", { class: "bad-text" }, `Commit ${commit} cannot be deployed. The stack was not changed.`), h("pre", { class: "error-text" }, failure)),
    repository.warnings.map((text) => h("p", { class: "muted break" }, "Warning: ", withCode(text))),
    facts([
      ["URL", h("span", { class: "break" }, repository.url)],
      ["Branch or tag", repository.ref || "The default branch"],
      ["Directory", repository.path],
      ["Previews of", repository.previews.join(", ")],
      ["Checked", follow && !paused && (poll ? `Every ${formatDuration(poll)}, and at each webhook` : "At each webhook")],
      ["Live commit", live ? [h("code", {}, live), " ", repository.live_failed && badge({ tone: "bad", label: "failed" })] : "None"],
      ["Newest commit", commit && [h("code", {}, commit), revision > 0 && [" became ", h("a", { href: `${linkTo.history(stack)}/${revision}` }, `revision ${revision}`)], " ", outcome && badge({ tone: OUTCOMES[outcome] ?? "busy", label: outcome })]],
      ["Connected by", `${repository.author}${repository.privileged ? ", with access to all stacks and nodes (--privileged)" : ""}`],
    ]),
  );
}
