// The dialogs that add, change and remove nodes.

import { act, posting } from "./api.js";
import { cluster, nameOf } from "./cluster.js";
import { buttonRow, dialog } from "./dialog.js";
import { h } from "./dom.js";
import { form } from "./form.js";
import { copyable, errorLine, quoted } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { go } from "./router.js";
import { read } from "./store.js";
import { withSeen } from "./transport.js";

export const roleOf = (node) => node.spec.role ?? "worker";
const pathOf = (node, action) => `/api/nodes/${node.id}/${action}`;
const setAvailability = (availability, done) => (node) => act("POST", withSeen(pathOf(node, "availability"), node.version), { availability }, `${done} ${nameOf(node)}.`);

export const activate = setAvailability("active", "Activated");
export const pause = setAvailability("pause", "Paused");

export const drain = (node) => confirmPlan(`Drain ${nameOf(node)}?`, "POST", pathOf(node, "availability"), { yes: "Drain", body: { availability: "drain" }, seen: node.version, done: `Draining ${nameOf(node)}.` });

export const reboot = (node) => confirmPlan(`Reboot ${nameOf(node)}?`, "POST", pathOf(node, "reboot"), { yes: "Reboot", seen: node.version, done: `${nameOf(node)} will reboot.` });

export function changeRole(node) {
  const [role, yes] = roleOf(node) === "manager" ? ["worker", "Demote"] : ["manager", "Promote"];
  return confirmPlan(`${yes} ${nameOf(node)} to a ${role}?`, "POST", pathOf(node, "role"), { yes, body: { role }, seen: node.version, done: `${nameOf(node)} is becoming a ${role}.` });
}

/** The plan names what only a forced removal would lose, as risks to accept. */
export async function removeNode(node) {
  if (await confirmPlan(`Remove ${nameOf(node)}?`, "DELETE", `/api/nodes/${node.id}?force=1`, { yes: "Remove", seen: node.version, done: `Removed ${nameOf(node)}.` })) go("/nodes");
}

function parseLabel(line) {
  const [name, ...value] = line.split("=");
  return [name.trim(), value.join("=").trim()];
}

export function editLabels(node) {
  const subject = () => {
    const current = cluster.get("node", node.id);
    const value = Object.entries(current?.spec.labels ?? {}).map((label) => label.join("=")).join("\n");
    return current && { version: current.version, fields: [{ name: "labels", label: "One name=value per line", type: "lines", value }] };
  };
  const post = posting(pathOf(node, "labels"), () => "Saved the labels.");
  const submit = ({ labels }, more) => post({ labels: Object.fromEntries(labels.split("\n").filter((line) => line.trim()).map(parseLabel)) }, more);
  return form(`Labels of ${nameOf(node)}`, subject, { text: "Placement constraints can refer to labels: node.labels.NAME == VALUE.", submit });
}

const rotateTokens = () => confirmPlan("Rotate the join tokens?", "POST", "/api/join/rotate", { yes: "Rotate", done: "The previous tokens are no longer valid." });

export function join() {
  let login = "";
  const content = (close, draw) => {
    const { value: commands, error } = read("/api/join");
    const oninput = (event) => {
      login = event.target.value.trim().replace("ssh://", "");
      draw();
    };
    return [
      h("label", { class: "field" }, h("span", {}, "The new server's SSH login"), h("input", { placeholder: "root@server2", autocomplete: "off", spellcheck: "false", oninput })),
      h("p", { class: "above" }, "Run this on a manager, or where you created the cluster. It installs pyswarm on the server, which needs Debian 12 or newer (Ubuntu 24.04 is untested), and joins it as a worker:"),
      copyable(`pyswarm node add ${quoted(`ssh://${login || "root@server2"}`)}`, "Copy the command that adds the server"),
      h("p", { class: "above" }, "If the server already has pyswarm, you can instead run one of these commands there as root:"),
      errorLine(error),
      commands && ["worker", "manager"].map((role) => [h("h3", { class: "above" }, `As a ${role}`), copyable(commands[role], `Copy the command for a ${role}`)]),
      h("p", { class: "muted small above" }, "Anyone with these tokens can join the cluster. If a token has leaked, rotate the tokens."),
      buttonRow(close, h("button", { class: "button", onclick: rotateTokens }, "Rotate tokens"), "Done"),
    ];
  };
  return dialog("Add a node", content, { wide: true });
}
