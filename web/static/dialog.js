// Modal dialogs. Like a view, a dialog renders from the store.

import { h, render } from "./dom.js";
import { Observer } from "./store.js";

const UNSAVED = "form[data-unsaved]";
let count = 0;

addEventListener("beforeunload", (event) => document.querySelector(UNSAVED) && event.preventDefault());

/** Shows `content(close, redraw)`. The promise resolves to the value passed to `close`, or to undefined after Escape. */
export function dialog(title, content, { wide = false } = {}) {
  return new Promise((resolve) => {
    const box = document.createElement("dialog");
    let value;
    const close = (result) => {
      value = result;
      box.close();
    };
    const label = `dialog-${++count}`;
    box.classList.toggle("wide", wide);
    box.setAttribute("aria-labelledby", label);
    const redraw = () => box.isConnected && observer.draw();
    const observer = new Observer(() => render(box, [h("h2", { id: label }, title), content(close, redraw)]));
    box.addEventListener("close", () => {
      observer.stop();
      box.remove();
      resolve(value);
    });
    // The second half of a double click on the button that opened the dialog lands on its backdrop.
    box.addEventListener("click", (event) => event.target === box && event.detail <= 1 && !box.querySelector(UNSAVED) && close());
    // A browser lets a page prevent the key every time, but the `cancel` event only once.
    box.addEventListener("keydown", async (event) => {
      if (event.key !== "Escape" || !box.querySelector(UNSAVED)) return;
      event.preventDefault();
      if (await confirm("Discard what you entered?", { yes: "Discard", no: "Keep editing", danger: true })) close();
    });
    document.body.append(box);
    observer.draw();
    box.showModal();
    /** @type {HTMLElement | null} */ (box.querySelector("[autofocus], input:not([type=checkbox]), textarea, select"))?.focus();
  });
}

/** A dialog's last row: the button that cancels it, and then the others. */
export function buttonRow(close, buttons, cancel = "Cancel") {
  return h("div", { class: "row end", key: "buttons" }, h("button", { class: "button quiet", type: "button", onclick: () => close() }, cancel), buttons);
}

/** Shows `content()` with a Close button. */
export const inform = (title, content, options) => dialog(title, (close) => [content(), buttonRow(close, [], "Close")], options);

/** Asks about something that only this page holds, such as a draft. For a change of the cluster, use `confirmPlan`. */
export async function confirm(question, { text = "", yes = "Yes", no = "Cancel", danger = false } = {}) {
  const content = (close) => [text && h("p", {}, text), buttonRow(close, h("button", { class: danger ? "button danger" : "button primary", autofocus: true, onclick: () => close(true) }, yes), no)];
  return Boolean(await dialog(question, content));
}
