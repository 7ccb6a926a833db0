// Shows the leader's plan for a write, and has the user accept its risks by name. No dialog has an account of its own.

import { buttonRow, dialog } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { notify } from "./notices.js";
import { wrote } from "./store.js";
import { request, withAccepted, withQuery, withSeen } from "./transport.js";

/** @typedef {{effects?: {kind: string, text: string}[], risks: {id: string, name: string, text: string, refuses: boolean}[]}} Plan */

const HEADINGS = { goes: "Removed", pauses: "Paused", changes: "Changed", stays: "Kept" };

/** @param {Plan} plan */
const namesToAccept = (plan) => [...new Set(plan.risks.filter(({ refuses }) => refuses).map(({ name }) => name))];

/** @param {Plan} plan @param {Set<string>} accepted */
const isAccepted = (plan, accepted) => namesToAccept(plan).every((name) => accepted.has(name));

/** A risk's texts, and the checkbox that adds its name to `accepted`. */
export function riskField(name, texts, accepted, redraw, disabled = false) {
  const onchange = (event) => {
    accepted[event.target.checked ? "add" : "delete"](name);
    redraw();
  };
  return h(
    "div",
    { key: name },
    texts.map((text) => h("p", { class: "bad-text break" }, h("strong", {}, "Risk: "), withCode(text))),
    h("label", { class: "checkbox" }, h("input", { type: "checkbox", checked: accepted.has(name), disabled, onchange }), h("span", {}, "Accept ", h("code", {}, name))),
  );
}

/** @param {Plan} plan */
function planSection(plan, accepted, redraw) {
  const { effects = [], risks } = plan;
  const group = ([kind, heading]) => {
    const items = effects.filter((effect) => effect.kind === kind).map(({ text }) => h("li", { class: "break" }, withCode(text)));
    return items.length > 0 && h("div", { key: kind, role: "group", "aria-label": heading }, h("h3", {}, heading), h("ul", { class: "effects" }, items));
  };
  return h(
    "section",
    { class: "stack", key: "plan", "aria-label": "Plan" },
    Object.entries(HEADINGS).map(group),
    risks.filter(({ refuses }) => !refuses).map(({ text }) => h("p", { class: "plan-warning" }, "Warning: ", withCode(text))),
    namesToAccept(plan).map((name) => riskField(name, risks.filter((risk) => risk.name === name).map(({ text }) => text), accepted, redraw)),
  );
}

/** Asks about the risks that the leader has found in a write. @param {Plan} plan */
export async function acceptsRisks(plan) {
  const accepted = new Set();
  const content = (close, draw) => [planSection(plan, accepted, draw), buttonRow(close, h("button", { class: "button danger", disabled: !isAccepted(plan, accepted), onclick: () => close(true) }, "Continue"))];
  return Boolean(await dialog("Continue with this change?", content));
}

/** Returns the leader's plan for a write, which changes nothing. @returns {Promise<Plan>} */
const fetchPlan = (method, path, body) => request(method, withQuery(path, [["plan", "1"]]), body);

/**
 * Shows the plan of a write, and makes the write if the user agrees. Returns its response, or undefined.
 * `seen` is the version of its subject that the page showed. `done` is the message afterwards, or makes it from the response.
 * `send(path)` replaces the request, for an operation that reports its progress.
 * @param {{yes: string, no?: string, done?: string | ((response: any) => string), body?: object, seen?: string, danger?: boolean, send?: (path: string) => unknown}} options
 */
export function confirmPlan(question, method, path, options) {
  const { yes, no, done, body, seen, danger = method === "DELETE", send = (accepting) => request(method, accepting, body) } = options;
  /** @type {Plan | null} */
  let plan = null;
  let version = seen;
  let problem = "";
  let redraw = () => {};
  const accepted = new Set();

  const showFailure = async ({ message, more }) => {
    problem = more.unconfirmed ? "The plan has changed. Read it again." : message;
    if (more.changed) version = more.version;
    if (more.changed || more.unconfirmed) await loadPlan();
  };
  const loadPlan = async () => {
    plan = null;
    accepted.clear();
    plan = await fetchPlan(method, withSeen(path, version), body).catch((error) => showFailure(error).then(() => plan));
    redraw();
  };
  const write = async (close) => {
    try {
      const response = await send(withAccepted(withSeen(path, version), plan?.risks ?? []));
      if (done) notify(typeof done === "string" ? done : done(response));
      close(response ?? {});
    } catch (error) {
      await showFailure(Object(error));
      redraw();
    }
    wrote();
  };

  loadPlan();
  return dialog(question, (close, draw) => {
    redraw = draw;
    return [
      plan ? planSection(plan, accepted, draw) : !problem && h("p", { class: "muted", key: "planning", role: "status" }, "Planning …"),
      h("p", { class: "bad-text", key: "problem", role: "alert" }, withCode(problem)),
      buttonRow(close, h("button", { class: danger ? "button danger" : "button primary", disabled: !(plan && isAccepted(plan, accepted)), onclick: () => write(close) }, yes), no),
    ];
  });
}
