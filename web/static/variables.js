// The variables that are stored with a stack. A value is fetched only when an operator opens it.

import { act, fetchJson } from "./api.js";
import { h, withCode } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { notify } from "./notices.js";
import { outsideFiles } from "./outside-files.js";
import { linkTo } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { go } from "./router.js";
import { mayOperate } from "./session.js";
import { read } from "./store.js";

export const VARIABLES_FIELD = { name: "variables", label: "Variables", type: "lines", hint: `NAME=value on each line, or paste a .env file. Quotes around a value are removed, and double quotes make \\n a line break. $ is kept, but \${NAME} takes a value from a line above.` };

const pathOf = (stack, name = "") => `/api/stacks/${encodeURIComponent(stack)}/variables${name && `/${encodeURIComponent(name)}`}`;

export function variablesCard(stack) {
  const { value: names } = read(pathOf(stack));
  const unused = outsideFiles(stack).unused_variables;
  const run = (action, name) => () => action(stack, name);
  const tools = (name) =>
    h(
      "span",
      { class: "tools" },
      h("button", { class: "button quiet", "aria-label": `Change ${name}`, onclick: run(change, name) }, "Change"),
      h("button", { class: "round", title: "Remove", "aria-label": `Remove ${name}`, onclick: run(remove, name) }, icon("remove")),
    );
  return h(
    "section",
    { class: "card stack", key: "variables", "aria-label": "Variables" },
    h("div", { class: "row" }, h("h2", { class: "grow" }, "Variables"), mayOperate(stack) && h("button", { class: "button", onclick: run(add) }, icon("plus"), "Add variables")),
    names?.length > 0 && h("ul", { class: "stack" }, names.map((name) => h("li", { class: "row", key: name }, h("div", { class: "grow break" }, h("p", { class: "mono" }, name), unused?.includes(name) && h("p", { class: "small muted" }, withCode(`Unused: no service gets it until the Compose file has \`\${${name}}\``))), mayOperate(stack) && tools(name)))),
    names && h("p", { class: "muted" }, names.length ? "Changes apply at the next deploy." : "No variables are stored for the Compose file."),
  );
}

/** Returns the options of a form that posts its values to `path`, and deploys the stack if the user asks for it. */
function saving(stack, path) {
  const submit = async (values, more) => {
    const { seen, isAlternative: deploys } = more;
    const { from_git: fromGit } = await fetchJson("POST", `${path}?deploy=${deploys}`, { ...values, seen });
    notify(deploys ? `Saved. Deploying ${stack}.` : `Saved. Deploy ${stack} to apply the change.`);
    if (fromGit) scrollTo(0, 0); // the repository's card is there while it prepares the commit
    else if (deploys) go(linkTo.history(stack));
  };
  return { alternative: "Save and deploy", submit };
}

function add(stack) {
  const options = { text: "They are stored encrypted, and replace variables of the same names.", ...saving(stack, pathOf(stack)) };
  return form(`Add variables to ${stack}`, [{ ...VARIABLES_FIELD, required: true }], options);
}

async function change(stack, name) {
  const opened = await act("GET", pathOf(stack, name));
  const describe = () => {
    const { value } = read(pathOf(stack, name)).value ?? opened;
    // A text area keeps the line breaks of a pasted key.
    return { version: value, fields: [{ name: "value", label: "Value", value, type: "lines", rows: value.includes("\n") ? 8 : 2, hint: "It is stored exactly as written, including any quotes." }] };
  };
  if (opened) await form(`Change ${name}`, describe, saving(stack, pathOf(stack, name)));
}

const remove = (stack, name) => confirmPlan(`Remove ${name}?`, "DELETE", pathOf(stack, name), { yes: "Remove", done: `Removed ${name}.` });
