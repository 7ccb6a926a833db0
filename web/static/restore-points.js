// The times to which a stack can return, and the dialog that restores or copies one. The server words both, as for the command line.

import { socket } from "./api.js";
import { cluster } from "./cluster.js";
import { dialog } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { notify, notifyError } from "./notices.js";
import { facts, linkTo, since } from "./parts.js";
import { riskField } from "./plan.js";
import { mayDeploy, mayOperate } from "./session.js";
import { read } from "./store.js";

const KINDS = { backup: "Backup", checkpoint: "Checkpoint", replaced: "Replaced data", removed: "Removal", log: "PostgreSQL's log" };
const CONNECTION_LOST = "The connection was lost. A restore or copy that has begun goes on.";

const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
const pathOf = (stack, resource, query = {}) => `/api/stacks/${encodeURIComponent(stack)}/${resource}?${new URLSearchParams({ ...query, zone, offset: String(-new Date().getTimezoneOffset()) })}`;
const line = (style) => (text) => Boolean(text) && h("p", { class: `break ${style}` }, withCode(text));
export const warningLine = line("plan-warning");

/** Returns `{points, warnings}`, or undefined while the backup destination is being read. */
export function readRestorePoints(stack) {
  const { value, error } = read(pathOf(stack, "restore-points"));
  return error ? { points: [], warnings: [`The backups cannot be listed: ${error}`] } : value;
}

/** A restore point or a log's range, as an item of the history. */
export function restorePointItem(stack, { id, kind, at, time, revision, volume, notes, place, expiry }) {
  const restoreButton = () => h("button", { class: "button", "aria-label": `Restore ${KINDS[kind]} of ${time}`, onclick: () => restore(stack, id ? { point: id } : { at: time }) }, "Restore …");
  const copyButton = () => h("button", { class: "button", "aria-label": `Copy ${KINDS[kind]} of ${time}`, onclick: () => restore(stack, { at: time, copy: `${stack}-copy` }) }, "Copy …");
  const summary = cluster.get("stack", stack);
  return h(
    "li",
    { class: "restore-point", key: id ?? `${volume} ${at}` },
    h("span", { class: "row" }, h("strong", { class: "grow" }, KINDS[kind]), mayDeploy(stack) && Boolean(summary?.desired) && !summary.preview && copyButton(), mayOperate(stack) && restoreButton()),
    Boolean(notes) && h("span", { class: "break" }, volume && `${volume}: `, notes),
    h("span", { class: "muted small" }, !id && "until ", time),
    id && h("span", { class: "muted small" }, since(at), " ago", revision > 0 && ` · with revision ${revision}`),
    id && h("span", { class: "muted small break" }, `Place: ${place} · Expires: ${expiry}`),
  );
}

/** The stacks whose removal can still be undone, each with a link to its history. */
export function removedStacksCard() {
  const removed = read("/api/removed-stacks").value ?? [];
  const item = ({ name, at }) => h("p", { key: name }, h("a", { href: linkTo.history(name) }, name), h("span", { class: "muted" }, " was removed ", since(at), " ago"));
  return removed.length > 0 && h("section", { class: "card stack", key: "removed stacks", "aria-label": "Removed stacks" }, h("h2", {}, "Removed stacks"), removed.map(item));
}

/** One plan and its restore. The server holds the plan for as long as the socket is open. */
class Attempt {
  /** @type {{goal: string, deviation?: string, rows: string[][], details?: string[], pause?: string, warnings: string[], risks: Record<string, string[]>} | null} */
  plan = null;
  accepted = new Set();
  /** @type {{step: string, notices: string[]} | null} Null until the user has confirmed the plan. */
  progress = null;
  /** @type {{text: string, notes: string[], advice?: string[], can_undo?: boolean} | null} */
  outcome = null;
  error = "";
  #stream;

  constructor(stack, goal, redraw, ended) {
    const message = (news) => {
      Object.assign(this, news);
      redraw();
    };
    const closed = (reason) => {
      if (!this.outcome) message({ error: reason || CONNECTION_LOST });
      if (this.progress) ended(this);
    };
    this.#stream = socket(pathOf(stack, "copy" in goal ? "copy" : "restore", goal), { message, opened: undefined, closed });
  }

  get isOver() {
    return Boolean(this.outcome || this.error);
  }

  get isRunning() {
    return Boolean(this.progress) && !this.isOver;
  }

  get canStart() {
    return this.plan !== null && !this.progress && !this.isOver && Object.keys(this.plan.risks).every((name) => this.accepted.has(name));
  }

  start() {
    this.progress = { step: "", notices: [] };
    this.#stream.send({ accepted: [...this.accepted] });
  }

  discard() {
    if (!this.progress) this.#stream.close();
  }
}

/** `goal` is `{point}`, `{undo}`, or `{at}` with a time that the user may edit. With `copy`, a temporary stack of that name gets the data. */
async function restore(stack, goal) {
  /** @type {Attempt | null} */
  let attempt = null;
  let isOpen = true;
  let redraw = () => {};
  const ended = ({ outcome, error }) => {
    if (isOpen) return;
    if (outcome) notify(`${outcome.text}.`);
    else notifyError(error);
  };
  const plan = (wanted) => {
    attempt?.discard();
    attempt = wanted && new Attempt(stack, wanted, () => redraw(), ended);
    redraw();
  };
  const start = () => {
    attempt?.start();
    redraw();
  };
  const verb = goal.copy ? "Copy" : "Restore";
  if (goal.copy || !goal.at) plan(goal);
  const form = goalForm(goal, plan);
  const answer = await dialog(
    goal.undo ? `Undo the restore of ${stack}` : `${verb} ${stack}`,
    (close, draw) => {
      redraw = draw;
      return h(
        "div",
        { class: "stack" },
        !attempt?.progress && form,
        attempt && [planSection(`${goal.copy ? "Copying" : "Restoring"} ${stack}`, attempt, draw), progressSection(attempt)],
        h(
          "div",
          { class: "row end", key: "buttons" },
          attempt?.outcome?.can_undo && h("button", { class: "button", key: "undo", onclick: () => close("undo") }, "Undo …"),
          h("button", { class: "button quiet", key: "close", onclick: () => close() }, attempt?.isRunning ? "Continue in the background" : attempt?.progress ? "Close" : "Cancel"),
          !attempt?.progress && h("button", { class: `button ${goal.copy ? "primary" : "danger"}`, key: "start", disabled: !attempt?.canStart, onclick: start }, `${verb} ${stack}`),
        ),
      );
    },
    { wide: true },
  );
  isOpen = false;
  plan(null);
  if (answer === "undo") await restore(stack, { undo: "true" });
}

/** Calls `plan` with the goal as it was submitted, and `plan(null)` whenever that is edited. */
function goalForm(goal, plan) {
  const onsubmit = (event) => {
    event.preventDefault();
    plan({ ...goal, ...Object.fromEntries(new FormData(event.target)) });
  };
  const field = (label, attributes, hint) => h("label", { class: "field" }, h("span", {}, label), h("input", { ...attributes, autocomplete: "off", spellcheck: "false" }), h("small", { class: "muted" }, withCode(hint)));
  return h(
    "form",
    { key: "goal", onsubmit, oninput: () => plan(null) },
    goal.at && field(`Time in ${zone}`, { name: "at", value: goal.at, required: true }, "Such as `14:32:07`, `yesterday 18:00` or `10 minutes ago`."),
    goal.copy && field("Name", { name: "copy", value: goal.copy, required: true }, "The temporary stack's name."),
    goal.copy && h("details", {}, h("summary", {}, "Choose services and volumes"), field("Only", { name: "only" }, "Services, with spaces between them."), field("Except", { name: "except" }, "Volumes that start empty."), h("label", { class: "checkbox" }, h("input", { type: "checkbox", name: "no-scrub" }), "Skip the scrub step")),
    !goal.copy && h("details", {}, h("summary", {}, "Choose volumes"), field("Only", { name: "only" }, "Names with spaces between them. These go back even to an older copy."), field("Except", { name: "except" }, "These stay as they are.")),
    h("button", { class: "button above", type: "submit" }, "Show plan"),
  );
}

function planSection(action, { plan, accepted, progress }, redraw) {
  return plan && h("section", { class: "stack", key: "plan", "aria-label": "Plan" }, line("strong")(`${action} to ${plan.goal}`), plan.details?.map(line("muted")), warningLine(plan.deviation), facts(plan.rows), line("muted")(plan.pause), plan.warnings.map(warningLine), Object.entries(plan.risks).map(([name, texts]) => riskField(name, texts, accepted, redraw, Boolean(progress))));
}

function progressSection({ plan, progress, outcome, error, isOver, isRunning }) {
  return h(
    "div",
    { class: "stack", key: "progress", role: "status" },
    !(plan || isOver) && line("muted")("Planning …"),
    progress?.notices.map(warningLine),
    isRunning && [line("muted")(`${progress.step} …`), h("progress", { "aria-label": "Progress" })],
    outcome && [line("strong")(`${outcome.text}.`), outcome.notes.map(warningLine), outcome.advice?.map(line("muted"))],
    line("bad-text")(error),
  );
}
