// The messages that appear in a corner of the page.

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
