// Setting up backups, a volume's restore points, and backing up and restoring with progress.

import { fetchJson, socket } from "./api.js";
import { cluster } from "./cluster.js";
import { dialog } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { notify, notifyError } from "./notices.js";
import { errorLine, listTable, since, volumeName } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { read } from "./store.js";
import { withQuery } from "./transport.js";

const timeOf = (backup) => new Date(backup.time * 1000).toLocaleString();

export function setUpBackups() {
  const password = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const fields = [
    { name: "to", label: "Destination", required: true, placeholder: "s3:https://s3.example.com/backups", hint: "A restic destination: S3, `sftp:user@host:/path`, or a directory that every node has mounted." },
    { name: "variables", label: "Credentials", type: "lines", rows: 2, hint: "For S3, the lines `AWS_ACCESS_KEY_ID=…` and `AWS_SECRET_ACCESS_KEY=…`, without quotes." },
    { name: "password", label: "Password of the backups", value: password, required: true, hint: "Keep this one, or enter that of existing backups." },
    { name: "every", label: "Time between backups of a volume", value: "1d", required: true, hint: "Such as `30m`, `6h` or `1d`." },
    { name: "saved", label: "I have saved the destination, credentials and password outside the cluster", type: "checkbox", hint: "Nothing can be restored without them, and the password is not shown again." },
  ];
  const submit = async ({ saved, ...values }) => {
    if (!saved) throw new Error("Save the password first, and confirm that you have.");
    const { warnings } = /** @type {{warnings: string[]}} */ (await fetchJson("POST", "/api/backups", values));
    notify("Backups are on.");
    warnings.forEach(notifyError);
  };
  const options = { text: "The cluster's state, volumes and built images go to one destination. Each node tests it first.", yes: "Turn on backups", submit };
  return form("Set up backups", fields, options);
}

/** Runs the operation at a WebSocket's `path`, and shows its progress until the user closes the dialog. */
async function withProgress(title, path, success) {
  const state = { lines: [], step: "", done: 0, total: 0, finished: false, error: "" };
  let redraw = () => {};
  const show = (news) => {
    Object.assign(state, { step: "", total: 0 }, news);
    redraw();
  };
  const closed = (reason) => state.finished || show({ error: reason || "The connection was lost. The volume's page shows the outcome." });
  socket(path, { message: show, closed });
  await dialog(title, (close, draw) => {
    redraw = draw;
    const { lines, step, done, total, finished, error } = state;
    const isRunning = !(finished || error);
    return [
      h(
        "div",
        { class: "stack", role: "status" },
        lines.map((line) => h("p", { class: "break" }, withCode(line))),
        isRunning && [h("p", { class: "muted break" }, step || "Working …"), h("progress", { key: total > 0, "aria-label": "Progress", ...(total ? { max: total, value: done } : {}) })],
        finished && h("p", { class: "strong" }, success),
        error ? error.split("\n").map((line) => h("p", { class: "bad-text break" }, withCode(line))) : null,
      ),
      h("div", { class: "row end" }, h("button", { class: "button", onclick: () => close() }, isRunning ? "Continue in the background" : "Close")),
    ];
  });
  redraw = () => state.error && notifyError(state.error); // the operation goes on
}

export const backUpEverything = () => withProgress("Back up everything", "/api/backups/new", "The backup is complete.");

export const backUpVolume = (volume) => withProgress(`Back up ${volumeName(volume)}`, `/api/volumes/${volume.id}/backups/new`, `Backed up ${volumeName(volume)}.`);

async function restore(volume, backup) {
  const name = volumeName(volume);
  const only = { name: "only", label: `Restore only ${name}`, type: "checkbox", hint: "Otherwise the volumes that belong with it go back to the same time." };
  const choice = belongsWithOthers(volume) ? await form(`Restore ${name}`, [only], { yes: "Show plan" }) : { only: false };
  if (!choice) return;
  const path = withQuery(`/api/volumes/${volume.id}/backups/restore`, Object.entries({ backup: backup.id, ...choice }));
  const send = (accepting) => void withProgress(`Restore ${name}`, accepting, `Restored ${name}.`);
  await confirmPlan(`Restore ${name} to ${timeOf(backup)}?`, "GET", path, { yes: "Restore", danger: true, send });
}

const servicesOf = (volume) => cluster.status("volume", volume.id).services ?? [];
const belongsWithOthers = (volume) => cluster.all("volume").some((other) => other !== volume && servicesOf(other).some((id) => servicesOf(volume).includes(id)));

/** `volume` is any restore point of a removed volume. */
export function pointsCard(volume) {
  const { value, error } = read(`/api/volumes/${volume.id}/backups`);
  const row = (backup) =>
    h(
      "tr",
      { key: backup.id },
      h("td", {}, h("div", {}, timeOf(backup), !backup.own && h("p", { class: "small muted" }, "Of an earlier volume with this name"))),
      h("td", { "data-label": "Age", class: "muted nowrap" }, since(backup.time)),
      h("td", { "data-label": "Cause" }, backup.cause),
      h("td", { "data-label": "Place", class: "break" }, backup.place),
      h("td", { "data-label": "Expires", class: "muted" }, backup.expires),
      h("td", { "data-label": "ID", class: "mono muted" }, backup.id.slice(0, 8)),
      h("td", { class: "end" }, h("button", { class: "button", disabled: Boolean(volume.move), "aria-label": `Restore ${backup.cause} ${backup.id.slice(0, 8)}`, onclick: () => restore(volume, backup) }, icon("back"), "Restore")),
    );
  return h(
    "section",
    { class: "card", key: "backups", "aria-label": "Restore points" },
    h("h2", {}, "Restore points"),
    value?.warning && h("p", { class: "bad-text break" }, withCode(value.warning)),
    errorLine(error) || (value?.points.length ? listTable(["Time", "Age", "Cause", "Place", "Expires", "ID"], value.points.map(row), { actions: true }) : h("p", { class: "muted" }, value ? "There are none yet." : "Reading the destination …")),
  );
}
