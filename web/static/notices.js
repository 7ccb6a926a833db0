// Notifications, confirmations and form dialogs.

import { h, render, withCode } from "./dom.js";

const shown = [];

function container() {
  return document.getElementById("notices");
}

function show(kind, text) {
  const notice = { kind, text, id: `${Date.now()}-${shown.length}` };
  shown.push(notice);
  while (shown.length > 4) shown.shift();
  draw();
  if (kind === "good") setTimeout(() => dismiss(notice), 4000);
}

function dismiss(notice) {
  const at = shown.indexOf(notice);
  if (at >= 0) shown.splice(at, 1);
  draw();
}

function draw() {
  render(
    container(),
    shown.map((notice) =>
      h(
        "div",
        { class: `notice ${notice.kind}`, key: notice.id, role: notice.kind === "bad" ? "alert" : "status" },
        h("p", {}, withCode(notice.text)),
        h("button", { class: "quiet", "aria-label": "Close", onclick: () => dismiss(notice) }, "×"),
      ),
    ),
  );
}

/** Shows a success message, which disappears by itself. */
export function notify(text) {
  show("good", text);
}

/** Shows an error until it is closed or the user leaves the view. */
export function notifyError(text) {
  show("bad", text);
}

/** Removes the error notices. They belong to the view that the user is leaving. */
export function dismissErrors() {
  for (const notice of shown.filter((each) => each.kind === "bad")) dismiss(notice);
}

const UNSAVED = "form[data-unsaved]";

addEventListener("beforeunload", (event) => document.querySelector(UNSAVED) && event.preventDefault());

/** Shows a dialog. The promise resolves to the value passed to `close(value)`, or to undefined after Escape. */
export function dialog(title, content, { wide = false } = {}) {
  return new Promise((resolve) => {
    const box = document.createElement("dialog");
    let value;
    const close = (result) => {
      value = result;
      box.close();
    };
    if (wide) box.className = "wide";
    const label = `dialog-${Date.now()}`;
    box.setAttribute("aria-labelledby", label);
    const draw = () => render(box, [h("h2", { id: label }, title), content(close, draw)]);
    draw();
    box.addEventListener("close", () => {
      box.remove();
      resolve(value);
    });
    // The first half of a double click may have changed the content, and the second must not hit what is there now.
    let pressed = null;
    const ignoreStrayClick = (event) => {
      if (event.detail <= 1) pressed = event.target;
      else if (event.target !== pressed) event.stopImmediatePropagation();
    };
    box.addEventListener("click", ignoreStrayClick, { capture: true });
    box.addEventListener("click", (event) => event.target === box && !box.querySelector(UNSAVED) && close());
    // A browser lets a page prevent the key every time, but the `cancel` event only once.
    box.addEventListener("keydown", async (event) => {
      if (event.key !== "Escape" || !box.querySelector(UNSAVED)) return;
      event.preventDefault();
      if (await confirm("Discard what you entered?", { yes: "Discard", no: "Keep editing", danger: true })) close();
    });
    document.body.append(box);
    box.showModal();
    box.querySelector("[autofocus], input, textarea, select")?.focus();
  });
}

/** Asks for confirmation: `await confirm("Remove shop_web?", {text: "...", yes: "Remove", danger: true})`. */
export async function confirm(question, { text = "", warnings = [], yes = "Yes", no = "Cancel", danger = false } = {}) {
  return Boolean(
    await dialog(question, (close) => [
      text && h("p", {}, text),
      warnings.map((warning) => h("p", { class: "bad-text above break" }, withCode(`${warning}.`))),
      h(
        "div",
        { class: "row end" },
        // A warning may follow another question, and a second Enter must not accept it unread.
        h("button", { class: "button quiet", autofocus: warnings.length > 0, onclick: () => close(false) }, no),
        h("button", { class: danger ? "button danger" : "button primary", autofocus: warnings.length === 0, onclick: () => close(true) }, yes),
      ),
    ]),
  );
}

/** Shows a form. `fields` are `{name, label, value, type, hint, options, required, advanced}`. Returns the values by name, or undefined.
 * A `checkbox` gives a boolean, and `checkboxes` the list of the chosen `options`.
 * `alternative` is the label of a second submit button: `submit(values, alternative)` is told whether it was pressed.
 * If `submit` throws, the form stays open and shows the error. */
export async function form(title, fields, { text = "", yes = "Save", alternative = "", danger = false, submit } = {}) {
  let busy = false;
  let error = "";
  const advanced = fields.filter((field) => field.advanced).map(labelled);
  // Described only once, so that a redraw leaves the user's input alone.
  const controls = [fields.filter((field) => !field.advanced).map(labelled), advanced.length > 0 && h("details", { class: "above" }, h("summary", {}, "More settings"), advanced)];
  return dialog(title, (close, draw) =>
    h(
      "form",
      {
        method: "dialog",
        oninput: (event) => event.currentTarget.toggleAttribute("data-unsaved", true),
        onsubmit: async (event) => {
          event.preventDefault();
          const values = Object.fromEntries(fields.map((f) => [f.name, enteredValue(f, new FormData(event.target))]));
          [busy, error] = [true, ""];
          draw();
          try {
            await submit?.(values, event.submitter?.value === "alternative");
            close(values);
          } catch (failure) {
            [busy, error] = [false, failure.message];
            draw();
            event.target.lastChild.scrollIntoView({ block: "nearest" });
          }
        },
      },
      text && h("p", {}, text),
      controls,
      h("p", { class: "bad-text", role: "alert" }, withCode(error)),
      h(
        "div",
        { class: "row end" },
        h("button", { class: "button quiet", type: "button", onclick: () => close() }, "Cancel"),
        h("button", { class: danger ? "button danger" : "button primary", type: "submit", disabled: busy }, yes),
        alternative && h("button", { class: "button", type: "submit", value: "alternative", disabled: busy }, alternative),
      ),
    ),
  );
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
