// Labels, colours and small components that several views share.

import { byName, cluster, hostOf, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { notify } from "./notices.js";
import { may, mayOperate, session } from "./session.js";

export const STACK = "com.docker.stack.namespace";
const IMAGE = "com.docker.stack.image";
const ENDED = new Set(["complete", "shutdown", "failed", "rejected", "remove", "orphaned"]);

// ------------------------------------------------------------------------------------ tasks

export const stateOf = (task) => task.status?.state ?? "new";
export const desiredStateOf = (task) => task.desired_state ?? "running";
/** Whether the task is running or may still start. */
export const alive = (task) => !ENDED.has(stateOf(task));
/** Whether the task is not meant to stop. */
export const shouldRun = (task) => ["running", "ready", "complete"].includes(desiredStateOf(task));

/** Returns whether the task had not ended when its node went down. */
export function isLost(task) {
  const node = cluster.get("node", task.node_id);
  return Boolean(alive(task) && node && stateOfNode(node) === "down");
}

/** The condition of everything while the page has no current data. */
const UNKNOWN = { tone: "idle", label: "unknown", reason: "" };

/** Returns a task's `{tone, label, reason}`: its colour, its label, and the reason if there is one. */
export function conditionOf(task) {
  if (!cluster.live) return UNKNOWN;
  const state = stateOf(task);
  const status = task.status ?? {};
  const reason = status.image_transfer ? `receiving the image: ${status.image_transfer}` : task.waiting_for || status.err || "";
  if (isLost(task)) return { tone: "idle", label: "unreachable", reason: "its node is down" };
  if (state === "running") {
    if (!shouldRun(task)) return { tone: "idle", label: "stopping", reason };
    if (status.paused) return { tone: "idle", label: "paused", reason };
    if (status.health === "unhealthy") return { tone: "bad", label: "unhealthy", reason };
    if (status.health === "starting") return { tone: "busy", label: "starting", reason: "waiting for the first health check" };
    return { tone: "good", label: "running", reason };
  }
  if (["failed", "rejected", "orphaned"].includes(state)) return { tone: "bad", label: state, reason: reason || (status.exit_code !== undefined ? `exit code ${status.exit_code}` : "") };
  if (state === "complete") return { tone: "idle", label: "completed", reason };
  if (!alive(task)) return { tone: "idle", label: state === "shutdown" ? "stopped" : state, reason };
  if (["new", "pending"].includes(state) && status.err && !task.waiting_for) return { tone: "bad", label: "pending", reason };
  const delay = (task.not_before ?? 0) - cluster.now();
  if (delay > 0 && shouldRun(task)) {
    const failures = task.backoff > 1 ? `, after ${task.backoff} failures in a row` : "";
    return { tone: task.backoff ? "bad" : "busy", label: "restarting", reason: `${task.backoff ? "failed, restarting" : "restarting"} in ${formatDuration(delay)}${failures}` };
  }
  const busy = status.message && status.message !== state ? status.message : "";
  return { tone: "busy", label: state === "pending" || state === "new" ? "pending" : state, reason: reason || busy };
}

// ------------------------------------------------------------------------------------ nodes, services, stacks

export const stateOfNode = (node) => node.status?.state ?? "unknown";

const REBOOT_LABELS = { queued: "reboot queued", leaving: "about to reboot", rebooting: "rebooting", returning: "starting", spreading: "rebalancing" };
/** The phase of the node's planned reboot, unless it has ended. */
export const rebootLabel = (node) => node.reboot && REBOOT_LABELS[node.reboot.phase ?? "queued"];

export function conditionOfNode(node) {
  if (!cluster.live) return UNKNOWN;
  if (rebootLabel(node)) return { tone: "busy", label: rebootLabel(node) };
  const state = stateOfNode(node);
  if (state !== "ready") return { tone: "bad", label: state };
  const pathsDown = cluster.status("node", node.id).paths_down;
  if (pathsDown) return { tone: "bad", label: `${plural(pathsDown, "path")} down` };
  const availability = node.spec.availability ?? "active";
  if (availability !== "active") return { tone: "idle", label: availability === "drain" ? "drained" : "paused" };
  if (node.description?.findings?.length) return { tone: "busy", label: "warning" };
  return { tone: "good", label: "ready" };
}

export const stackOf = (object) => object.spec?.labels?.[STACK] ?? "";
export const mayChange = (object) => mayOperate(stackOf(object));
export const volumeName = (volume) => cluster.status("volume", volume.id).display_name ?? volume.spec.name;
export const needsAttention = ({ level }) => level === "warning" || level === "unhealthy";

/** The form field that says which stack a new object belongs to. */
export function stackField() {
  const names = mayOperate("") ? ["", ...cluster.all("stack").filter(({ preview }) => !preview).map(({ id }) => id)] : session.user.stacks;
  const hint = "An object of a stack is available to its operators, and its name begins with `STACK_`.";
  return { name: "stack", label: "Stack", value: names[0], options: names.map((name) => ({ value: name, label: name || "None" })), hint };
}

/** A service's name within its stack. */
export function shortName(service) {
  const stack = stackOf(service);
  return stack && service.spec.name.startsWith(`${stack}_`) ? service.spec.name.slice(stack.length + 1) : service.spec.name;
}

const TONES = { healthy: "good", converging: "busy", warning: "busy", unhealthy: "bad" };
/** The states that the count of running replicas says well enough. */
const COUNTED = new Set(["healthy", "starting", "degraded", "down"]);

/** Returns the `{tone, label}` of a stack's or service's summary. */
export function conditionOfSummary({ level, state, running, desired }) {
  if (!cluster.live) return UNKNOWN;
  const count = `${running} of ${desired} running`;
  if (desired === 0) return { tone: level === "healthy" && state !== "running" ? "idle" : TONES[level], label: state };
  return { tone: TONES[level], label: COUNTED.has(state) ? count : `${count}, ${state}` };
}

export function conditionOfService(service) {
  const { summary } = cluster.status("service", service.id);
  return summary ? conditionOfSummary(summary) : { tone: "idle", label: "" };
}

const UPDATES = {
  updating: "Updating",
  paused: "Update paused",
  rollback_started: "Rolling back",
  rollback_paused: "Rollback paused",
};
/** Returns `{label, message, done, total, tone}` for a running or paused update; otherwise null. */
export function updateOf(service) {
  const status = service.update_status;
  if (!status || !(status.state in UPDATES)) return null;
  const tasks = cluster.tasksOf(service.id).filter((task) => shouldRun(task) && alive(task));
  const done = tasks.filter((task) => task.spec_version === (service.spec_version ?? 1) && stateOf(task) === "running").length;
  const total = cluster.status("service", service.id).progress?.desired ?? tasks.length;
  return { label: UPDATES[status.state], message: status.message ?? "", done, total, tone: status.state.includes("paused") ? "bad" : "busy" };
}

/** `{name, services}` of each stack; "" holds those without one. */
export function stacks() {
  const found = new Map();
  for (const service of cluster.all("service")) {
    const name = stackOf(service);
    if (!found.has(name)) found.set(name, []);
    found.get(name).push(service);
  }
  return [...found].map(([name, services]) => ({ name, services })).sort((a, b) => (a.name === "") - (b.name === "") || byName(a.name, b.name));
}

export function imageOf(service) {
  const [name, digest = ""] = (service.spec.task?.container?.image ?? "").split("@");
  return { name, digest, written: service.spec.labels?.[IMAGE] ?? name };
}

// ------------------------------------------------------------------------------------ formatting and components

export function badge(condition, more = "") {
  const { tone, label } = cluster.lost ? UNKNOWN : condition;
  return h("span", { class: `badge ${tone} ${more}` }, label);
}

const SPANS = [[60, 1, "s"], [3600, 60, "min"], [172800, 3600, "h"], [Infinity, 86400, "days"]];
export function formatDuration(seconds) {
  const [, unit, suffix] = SPANS.find(([limit]) => seconds < limit);
  return `${Math.max(0, Math.floor(seconds / unit))} ${suffix}`;
}

export function since(timestamp) {
  if (!timestamp) return "";
  return h("time", { datetime: new Date(timestamp * 1000).toISOString(), title: new Date(timestamp * 1000).toLocaleString() }, formatDuration(cluster.now() - timestamp));
}

/** A clock that counts up from a moment, every second. */
export function elapsed(timestamp) {
  return h("elapsed-time", { class: "muted nowrap", own: true, since: String(timestamp) });
}

customElements.define(
  "elapsed-time",
  class extends HTMLElement {
    #timer = 0;

    connectedCallback() {
      const draw = () => {
        const seconds = Math.max(0, Math.floor(cluster.now() - Number(this.getAttribute("since"))));
        this.textContent = seconds < 60 ? `${seconds} s` : `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
      };
      draw();
      this.#timer = setInterval(draw, 1000);
    }

    disconnectedCallback() {
      clearInterval(this.#timer);
    }
  },
);

export function size(bytes) {
  let rest = bytes ?? 0;
  for (const unit of ["B", "KiB", "MiB", "GiB", "TiB"]) {
    if (rest < 1024 || unit === "TiB") return `${rest < 10 && unit !== "B" ? rest.toFixed(1) : Math.round(rest)} ${unit}`;
    rest /= 1024;
  }
}

const sizeOutOf = (used, total) => (total ? `${size(used)} of ${size(total)}` : size(used));
export const cores = (nano) => `${+(nano / 1e9).toFixed(2)} ${nano === 1e9 ? "core" : "cores"}`;
/** Formats a count, as in `2,000 tasks`. It avoids toLocaleString, whose locale data is slow to load. */
export const plural = (count, one, many = `${one}s`) => `${String(count).replace(/\B(?=(\d{3})+$)/g, ",")} ${count === 1 ? one : many}`;

/** Quotes a word for a shell, if it needs that. */
export const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : word.includes("'") && !/["$`\\!]/.test(word) ? `"${word}"` : `'${word.replaceAll("'", `'"'"'`)}'`);

/** A labelled usage bar. `of` is 0 if the capacity is unknown. */
export function meter(label, used, of, text) {
  const share = of ? Math.min(1, used / of) : 0;
  const tone = share > 0.9 ? "bad" : share > 0.75 ? "busy" : "good";
  return h(
    "div",
    { class: "meter", title: `${label}: ${text}` },
    h("span", { class: "muted" }, label),
    h("span", { class: "bar", "aria-hidden": "true" }, h("span", { class: tone, style: { width: `${(share * 100).toFixed(1)}%` } })),
    h("span", {}, text),
  );
}

/** Text with a button that copies it. */
export function copyable(text, label = "Copy") {
  return h(
    "div",
    { class: "copied" },
    h("code", { tabindex: "0" }, text),
    h("button", { class: "round", "aria-label": label, title: label, onclick: () => navigator.clipboard.writeText(text).then(() => notify("Copied."), () => notify("The browser did not allow copying. Select the text and copy it.")) }, icon("copy")),
  );
}

/** The error of a source in the store, for as long as it has one. */
export const errorLine = (error) => Boolean(error) && h("p", { class: "bad-text break", key: "source error" }, withCode(error));

/** A table that folds on a narrow screen. With `actions`, it has a last column for buttons. */
export function listTable(columns, rows, { actions = false, ...attributes } = /** @type {Record<string, unknown>} */ ({})) {
  const headings = columns.map((name) => h("th", { scope: "col" }, name));
  if (actions) headings.push(h("th", {}, h("span", { class: "visually-hidden" }, "Actions")));
  return h("table", { class: "list folds", ...attributes }, h("thead", {}, h("tr", {}, headings)), h("tbody", {}, rows));
}

/** The last log lines of a task that has stopped. */
export function lastLines(task) {
  import("./lastlines.js").catch(() => {}); // without it, the link to the logs still works
  return h("last-lines", { own: true, key: "last lines", task });
}

let knownFixes;

/** Takes the table of fixes.js. It is passed in because the fixes load the views, which import this module. */
export function registerFixes(fixes) {
  knownFixes = fixes;
}

/** Returns a button for each of the `fixes` (`[action, name or id]`) that the user is allowed to use. */
export function fixButtons(fixes = []) {
  return fixes.map(([action, ref]) => {
    const { label, needs = "viewer", kind, when = () => true, run } = knownFixes[action];
    const object = kind && cluster.named(kind, ref);
    if (kind && !(object && when(object))) return null;
    if (!(needs === "operator" ? mayOperate(object ? stackOf(object) : ref) : may(needs))) return null;
    return h("button", { class: "button", key: `${action} ${ref}`, onclick: () => run(object, ref) }, label);
  });
}

/** A problem: its `description`, the failed task's last log lines and advice, then the buttons that fix it and `extraButton`. */
export function withRemedies(description, remedies, extraButton) {
  const { advice, fixes, logTask: task } = remedies;
  return [
    h("div", { class: "grow", key: "text" }, description, task && lastLines(task), advice.map((text) => h("p", { class: "advice" }, withCode(text)))),
    h("div", { class: "row fixes", key: "fixes" }, fixButtons(fixes), task && h("a", { class: "button", key: "logs", href: `/logs?of=${task}` }, icon("logs"), "Full log"), extraButton),
  ];
}

/** A card with a problem's `lines`, of which the first is its headline, and its remedies. It is red if `severe`. */
export function problemBox({ lines: [headline, ...details], ...remedies }, severe, iconName = "warn") {
  const description = [h("p", { class: "break" }, h("strong", {}, withCode(headline))), details.map((text) => h("p", { class: "break" }, withCode(text)))];
  return h("div", { class: `problem${severe ? "" : " minor"}`, key: "problem" }, icon(iconName), withRemedies(description, { advice: [], ...remedies }));
}

/** The problem of a service or node with its remedies, or else a notice about it. */
export function problemCard(kind, id) {
  const { problem, notice, summary } = cluster.status(kind, id);
  if (!problem) return notice ? problemBox({ lines: notice.slice(0, 1), advice: notice.slice(1) }, false) : null;
  return problemBox(problem, !problem.minor && summary?.level !== "warning", problem.minor ? "restart" : "warn");
}

/** Meters for a node's CPU, memory and disk, from its machine's usage. With `labelled` false they are for table cells. */
export function nodeMeters(node, used, labelled = true) {
  const { nano_cpus: cpus = 0, memory = 0 } = node.description?.resources ?? {};
  const label = (text) => (labelled ? text : "");
  return [
    meter(label("CPU"), used.cpu, cpus / 1e9, `${used.cpu.toFixed(1)} of ${cpus / 1e9}`),
    meter(label("Memory"), used.memory, memory, sizeOutOf(used.memory, memory)),
    meter(label("Disk"), used.disk, used.disk_size, sizeOutOf(used.disk, used.disk_size)),
  ];
}

export const linkTo = {
  service: (service) => `/services/${encodeURIComponent(service.spec.name)}`,
  node: (node) => `/nodes/${encodeURIComponent(nameOf(node))}`,
  task: (task) => `/tasks/${task.id}`,
  stack: (name) => `/stacks/${encodeURIComponent(name)}`,
  history: (name) => `/history/${encodeURIComponent(name)}`,
  network: (network) => `/networks/${encodeURIComponent(network.spec.name)}`,
  volume: (volume) => `/volumes/${encodeURIComponent(volume.spec.name)}`,
};

export function nodeLink(id) {
  const node = cluster.get("node", id);
  return node ? h("a", { href: linkTo.node(node) }, nameOf(node)) : h("span", { class: "muted" }, id ? hostOf(id) : "not assigned");
}

/** A list of names and values. Rows with an empty value are left out. */
export function facts(rows) {
  return h(
    "dl",
    { class: "facts" },
    rows.filter(([, value]) => value !== null && value !== undefined && value !== "" && value !== false && value.length !== 0).map(([name, value]) => h("div", { key: name }, h("dt", {}, name), h("dd", {}, value))),
  );
}

/** The last card of a page, which keeps Remove away from the everyday buttons. */
export function removalCard(heading, onclick) {
  return h("section", { class: "card row", key: "removal" }, h("h2", { class: "grow" }, heading), h("button", { class: "button destructive", onclick }, icon("remove"), "Remove"));
}

export function empty(text, ...more) {
  return h("div", { class: "empty" }, h("p", {}, text), more);
}
