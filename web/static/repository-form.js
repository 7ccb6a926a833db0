// The form that connects a stack to a git repository, or changes the connection's settings.

import { fetchJson } from "./api.js";
import { cluster } from "./cluster.js";
import { commaSeparated, form } from "./form.js";
import { notify } from "./notices.js";
import { may } from "./session.js";
import { read } from "./store.js";
import { withSeen } from "./transport.js";
import { VARIABLES_FIELD } from "./variables.js";

const DEFAULTS = { url: "", ref: "", path: "", files: [], profiles: [], secret: "", follow: true, poll: 60, prune: false, privileged: false, previews: [], rehearse: false };

function fieldsOf(settings) {
  const secrets = new Set([settings.secret, ...cluster.all("secret").map((secret) => secret.spec.name)].filter(Boolean));
  return [
    { name: "url", label: "URL", value: settings.url, required: true, placeholder: "https://git.example.com/ann/shop.git" },
    { name: "ref", label: "Branch, tag or commit", value: settings.ref, placeholder: "The default branch" },
    { name: "credentials", label: "Token or SSH key", type: "lines", rows: 2, hint: settings.secret ? `Leave this empty to keep using the secret ${settings.secret}.` : "For a private repository: TOKEN, USER:TOKEN, or a private key without a passphrase. It is stored as a secret." },
    { name: "follow", label: "Deploy each new commit", type: "checkbox", value: settings.follow },
    ...[
      { name: "previews", label: "Branches that get a preview", value: settings.previews.join(", "), placeholder: "feature/*", hint: "The Compose file needs x-pyswarm.previews.domain." },
      { name: "path", label: "Directory", value: settings.path, placeholder: "The repository's root" },
      { name: "files", label: "Compose files", value: settings.files.join(", "), placeholder: "The default names", hint: "Separate several with commas." },
      { name: "profiles", label: "Profiles", value: settings.profiles.join(", ") },
      { name: "secret", label: "Existing secret with the credentials", value: settings.secret, options: [{ value: "", label: "None" }, ...secrets] },
      { name: "poll", label: "Time between checks", value: `${settings.poll}s`, required: true, hint: "Such as `30s`, `5m` or `1d`. With 0, only the webhook starts a check." },
      { name: "rehearse", label: "Rehearse each commit on a temporary copy of the data", type: "checkbox", value: settings.rehearse },
      { name: "prune", label: "Remove services that are no longer in the file (prune)", type: "checkbox", value: settings.prune },
      ...(may("admin") || settings.privileged ? [{ name: "privileged", label: "Allow access to other stacks and to the nodes, such as bind mounts (administrators only)", type: "checkbox", value: settings.privileged }] : []),
    ].map((field) => ({ ...field, advanced: true })),
  ];
}

async function save(method, stack, values, seen) {
  const settings = { ...values, files: commaSeparated(values.files), profiles: commaSeparated(values.profiles), previews: commaSeparated(values.previews) };
  await fetchJson(method, withSeen(`/api/stacks/${encodeURIComponent(stack)}/repository`, seen), settings);
  notify(`Deploying ${stack}.`);
}

/** Without a `stack`, the form asks for its name. Returns the stack's name, or undefined if the user cancels. */
export async function connectRepository(stack = "") {
  const fields = [
    ...(stack ? [] : [{ name: "stack", label: "Stack", required: true, placeholder: "shop" }]),
    ...fieldsOf(DEFAULTS),
    { ...VARIABLES_FIELD, rows: 2 },
  ];
  const nameIn = (values) => stack || values.stack.trim();
  const options = { text: "Its latest commit is deployed now.", yes: "Connect and deploy", submit: (values) => save("POST", nameIn(values), values) };
  const values = await form(stack ? `Connect ${stack} to a repository` : "Connect a repository", fields, options);
  return values && nameIn(values);
}

export function changeRepository(stack) {
  const describe = () => {
    const repository = read("/api/repositories").value?.find((each) => each.stack === stack);
    return repository && { version: repository.version, fields: fieldsOf(repository) };
  };
  const text = "Saving deploys the running commit again with your permissions, or the latest commit of another branch. Stored variables are kept.";
  return form(`Repository of ${stack}`, describe, { text, yes: "Save and deploy", submit: (values, { seen }) => save("PUT", stack, values, seen) });
}
