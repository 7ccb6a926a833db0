// Forms in dialogs.

import { buttonRow, dialog } from "./dialog.js";
import { h, withCode } from "./dom.js";

/**
 * Shows a form, and returns its values by name, or undefined if the user cancels.
 *
 * `fields` are `{name, label, value, type, hint, options, required, advanced}`. A `checkbox` gives a boolean, and
 * `checkboxes` the list of the chosen `options`. A form that edits something gets a function instead, which returns
 * `{version, fields}` from the store, or nothing once the subject is gone.
 *
 * `submit(values, {seen, isAlternative})` gets the version that the user has seen, and whether she pressed the button with
 * the label `alternative`. If it throws, the form keeps her input and shows the error. If it returns false, it just stays.
 * @param {{text?: unknown, yes?: string, alternative?: string, danger?: boolean, submit?: (values: any, more: {seen?: string, isAlternative: boolean}) => unknown}} options
 */
export function form(title, subject, options = {}) {
  const { text = "", yes = "Save", alternative = "", danger = false, submit } = options;
  const describe = typeof subject === "function" ? subject : () => ({ fields: subject });
  let { fields, version: seen } = describe();
  let isBusy = false;
  let error = "";
  const advanced = fields.filter((field) => field.advanced).map(labelled);
  // Described only once, so that a redraw leaves the user's input alone.
  const controls = [fields.filter((field) => !field.advanced).map(labelled), advanced.length > 0 && h("details", { class: "above" }, h("summary", {}, "More settings"), advanced)];
  const send = async (event, close, draw) => {
    event.preventDefault();
    if (isBusy) return;
    const data = new FormData(event.target);
    const values = Object.fromEntries(fields.map((field) => [field.name, enteredValue(field, data)]));
    [isBusy, error] = [true, ""];
    draw();
    try {
      if ((await submit?.(values, { seen, isAlternative: event.submitter?.value === "alternative" })) !== false) return close(values);
    } catch (failure) {
      const { message, more } = Object(failure);
      error = message;
      if (more?.changed) seen = more.version; // she sees the difference now, and may save again
    }
    isBusy = false;
    draw();
    event.target.lastChild.scrollIntoView({ block: "nearest" });
  };
  const submitButton = (label, attributes) => h("button", { type: "submit", disabled: isBusy, ...attributes }, label);
  return dialog(title, (close, draw) =>
    h(
      "form",
      { method: "dialog", "aria-busy": String(isBusy), oninput: (event) => event.currentTarget.toggleAttribute("data-unsaved", true), onsubmit: (event) => send(event, close, draw) },
      text && h("p", {}, text),
      controls,
      differences(fields, describe()?.fields ?? []),
      h("p", { class: "bad-text", key: "error", role: "alert" }, withCode(error)),
      isBusy && h("progress", { class: "above", key: "progress", "aria-label": "Working" }),
      buttonRow(close, [submitButton(yes, { class: danger ? "button danger" : "button primary" }), alternative && submitButton(alternative, { class: "button", value: "alternative" })]),
    ),
  );
}

/** Shows the current value of each field that has changed since the form was opened. */
function differences(opened, current) {
  const changed = current.filter(({ name, value }) => String(value ?? "") !== String(opened.find((field) => field.name === name)?.value ?? ""));
  const show = ({ type, value }) => (type === "checkbox" ? (value ? "yes" : "no") : String(value ?? "") || "(empty)");
  if (changed.length === 0) return null;
  return h("section", { class: "plan-warning above", key: "differences", "aria-label": "Changed in the meantime" }, h("h3", {}, "Changed in the meantime"), changed.map((field) => [h("p", {}, field.label), h("pre", { tabindex: "0" }, show(field))]));
}

export const commaSeparated = (text) => text.split(",").map((item) => item.trim()).filter(Boolean);

function enteredValue({ name, type }, data) {
  if (type === "checkbox") return data.has(name);
  return type === "checkboxes" ? data.getAll(name) : (data.get(name) ?? "");
}

function labelled(field) {
  const { name, label, type, value, options } = field;
  const checkbox = (text, props) => h("label", { class: "checkbox" }, h("input", { type: "checkbox", name, ...props }), text);
  const hint = field.hint && h("small", { class: "muted" }, withCode(field.hint));
  if (type === "checkbox") return h("div", { class: "field" }, checkbox(label, { checked: value }), hint);
  if (type === "checkboxes") return h("fieldset", { class: "field" }, h("legend", {}, label), options.map((option) => checkbox(option.label, { value: option.value, checked: value?.includes(option.value) })), hint);
  return h("label", { class: "field" }, h("span", {}, label), control(field), hint);
}

function control({ name, value = "", type = "text", options, required = false, ...more }) {
  const common = { name, value, required, autocomplete: "off", spellcheck: "false" };
  if (options) return h("select", common, options.map((each) => h("option", { value: each.value ?? each }, each.label ?? each)));
  if (type === "lines") return h("textarea", { ...common, rows: more.rows ?? 8, class: "mono" });
  const { min, max, step, placeholder, list } = more;
  return h("input", { ...common, type, min, max, step, placeholder, list });
}
