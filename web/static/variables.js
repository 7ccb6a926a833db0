// The variables that are stored with a stack. A value is fetched only when an operator opens it.

import { act, fetchJson } from "./api.js";
import { confirm } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { notify } from "./notices.js";
import { outsideFiles } from "./outside-files.js";
import { linkTo } from "./parts.js";
import { go } from "./router.js";
import { mayOperate } from "./session.js";
import { read } from "./store.js";

export const VARIABLES_FIELD = { name: "variables", label: "Variables", type: "lines", hint: `NAME=value on each line, or paste a .env file. Quotes around a value are removed, and double quotes make \\n a line break. $ is kept, but \${NAME} takes a value from a line above.` };

const pathOf = (stack, name = "") => `/api/stacks/${encodeURIComponent(stack)}/variables${name && `/${encodeURIComponent(name)}`}`;

/** `fromGit` is the stack's repository, if it has one. */
export function variablesCard(stack, fromGit) {
  const { value: names } = read(pathOf(stack));
  const unused = outsideFiles(stack).unused_variables;
  const run = (action, name) => () => action({ stack, fromGit }, name);
  const tools = (name) =>
    h(
      "span",
      { class: "tools" },
      h("button", { class: "button quiet", "aria-label": `Change ${name}`, onclick: run(change, name) }, "Change"),
      h("button", { class: "round", title: "Remove", "aria-label": `Remove ${name}`, onclick: run(remove, name) }, icon("remove")),
    );
  const howToDeploy = mayOperate(stack) ? `: use ${fromGit ? "Deploy latest commit" : "Edit and deploy"}` : "";
  return h(
    "section",
    { class: "card stack", key: "variables", "aria-label": "Variables" },
    h("div", { class: "row" }, h("h2", { class: "grow" }, "Variables"), mayOperate(stack) && h("button", { class: "button", onclick: run(add) }, icon("plus"), "Add variables")),
    names?.length > 0 && h("ul", { class: "stack" }, names.map((name) => h("li", { class: "row", key: name }, h("div", { class: "grow break" }, h("p", { class: "mono" }, name), unused?.includes(name) && h("p", { class: "small muted" }, withCode(`Unused: no service gets it until the Compose file has \`\${${name}}\``))), mayOperate(stack) && tools(name)))),
    names && h("p", { class: "muted" }, names.length ? `Changes apply at the next deploy${howToDeploy}.` : "No variables are stored for the Compose file."),
  );
}

/** Returns the options of a form that posts its values to `path`, and deploys the stack if the user asks for it. */
function saving({ stack, fromGit }, path) {
  const stackPath = `/api/stacks/${encodeURIComponent(stack)}`;
  const submit = async (values, { isAlternative: deploys }) => {
    const deployed = deploys && !fromGit && (await fetchJson("GET", `${stackPath}/files?unedited=true`));
    await fetchJson("POST", path, values);
    if (!deploys) return notify(`Saved. Deploy ${stack} to apply the change.`);
    try {
      if (fromGit) await fetchJson("POST", `${stackPath}/repository/deploy`, { keep_changes: true });
      else await fetchJson("POST", "/api/compose/deploy", { stack, main: deployed.main, files: deployed.files, origin: deployed.origin, resolve: false, keep_changes: true });
    } catch (error) {
      throw new Error(`Saved, but ${stack} was not deployed: ${error instanceof Error ? error.message : error}`);
    }
    notify(`Saved. Deploying ${stack}.`);
    if (!fromGit) go(linkTo.history(stack));
  };
  // The latest commit is not the one that runs, for example after a rollback.
  if (fromGit && fromGit.live !== fromGit.commit && (fromGit.paused || fromGit.outcome === "rolled back")) {
    return { text: `The value applies at the next deploy. ${stack} runs commit ${fromGit.live}, and deploying now would replace it with the latest commit.`, submit };
  }
  return { alternative: "Save and deploy", submit };
}

function add(target) {
  const { stack } = target;
  const options = { text: "They are stored encrypted, and replace variables of the same names.", ...saving(target, pathOf(stack)) };
  return form(`Add variables to ${stack}`, [{ ...VARIABLES_FIELD, required: true }], options);
}

async function change(target, name) {
  const { stack } = target;
  const variable = await act("GET", pathOf(stack, name));
  if (!variable) return;
  const field = { name: "value", label: "Value", value: variable.value, type: variable.value.includes("\n") ? "lines" : "text", hint: "It is stored exactly as written, including any quotes." };
  await form(`Change ${name}`, [field], saving(target, pathOf(stack, name)));
}

async function remove({ stack }, name) {
  const yes = await confirm(`Remove ${name}?`, { text: "Running services keep its value until the next deploy.", yes: "Remove", danger: true });
  if (yes) await act("DELETE", pathOf(stack, name), undefined, `Removed ${name}.`);
}
