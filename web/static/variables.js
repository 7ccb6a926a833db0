// The variables that are stored with a stack. A value is fetched only when an operator opens it.

import { act, posting } from "./api.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { confirm, form } from "./notices.js";
import { Poll } from "./poll.js";
import { may } from "./session.js";

export const VARIABLES_FIELD = { name: "variables", label: "Variables", type: "lines", hint: "NAME=value on each line, as in a .env file. Put a value with $ or # in single quotes." };

const pathOf = (stack, name = "") => `/api/stacks/${encodeURIComponent(stack)}/variables${name && `/${encodeURIComponent(name)}`}`;
const saved = (stack) => `Saved. Deploy ${stack} to apply the change.`;

export const pollVariables = (view, stack) => new Poll(view, pathOf(stack), () => 5000);

export function variablesCard(poll, stack, fromGit) {
  const thenRefresh = (action, name) => () => action(stack, name).then(() => poll.refresh());
  const tools = (name) =>
    h(
      "span",
      { class: "tools" },
      h("button", { class: "button quiet", "aria-label": `Change ${name}`, onclick: thenRefresh(change, name) }, "Change"),
      h("button", { class: "round", title: "Remove", "aria-label": `Remove ${name}`, onclick: thenRefresh(remove, name) }, icon("remove")),
    );
  const howToDeploy = may("operator") ? `: use ${fromGit ? "Deploy latest commit" : "Edit"}` : "";
  return h(
    "section",
    { class: "card stack", key: "variables", "aria-label": "Variables" },
    h("div", { class: "row" }, h("h2", { class: "grow" }, "Variables"), may("operator") && h("button", { class: "button", onclick: thenRefresh(add) }, icon("plus"), "Add variables")),
    poll.value.length > 0 && h("ul", { class: "stack" }, poll.value.map((name) => h("li", { class: "row", key: name }, h("span", { class: "grow mono break" }, name), may("operator") && tools(name)))),
    poll.loaded && h("p", { class: "muted" }, poll.value.length ? `Changes apply at the next deploy${howToDeploy}.` : "No variables are stored for the Compose file."),
  );
}

function add(stack) {
  const options = { text: "They are stored encrypted, and replace variables of the same names.", submit: posting(pathOf(stack), () => saved(stack)) };
  return form(`Add variables to ${stack}`, [{ ...VARIABLES_FIELD, required: true }], options);
}

async function change(stack, name) {
  const variable = await act("GET", pathOf(stack, name));
  if (!variable) return;
  const field = { name: "value", label: "Value", value: variable.value, type: variable.value.includes("\n") ? "lines" : "text", hint: "It is stored exactly as written, including any quotes." };
  const options = { yes: "Save", submit: posting(pathOf(stack, name), () => saved(stack)) };
  await form(`Change ${name}`, [field], options);
}

async function remove(stack, name) {
  const yes = await confirm(`Remove ${name}?`, { text: "Running services keep its value until the next deploy.", yes: "Remove", danger: true });
  if (yes) await act("DELETE", pathOf(stack, name), undefined, `Removed ${name}.`);
}
