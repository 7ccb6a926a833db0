// The dialogs that create, move, fail over, restore and remove volumes.

import { posting } from "./api.js";
import { cluster, nameOf } from "./cluster.js";
import { form } from "./form.js";
import { notifyError } from "./notices.js";
import { formatDuration, stackField, stateOfNode, volumeName } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { go } from "./router.js";

const copiedAt = (volume, node) => volume.copies?.find((copy) => copy.node_id === node.id)?.at ?? 0;

/** Asks for one of the other ready nodes, and shows the plan of the volume's `action` for it. Nodes with the newest copies come first. */
function chooseNode(volume, action, heading, { label = nameOf, yes, ...options }) {
  const nodes = cluster.all("node").filter((node) => node.id !== volume.node_id && stateOfNode(node) === "ready");
  if (nodes.length === 0) return notifyError("No other node is ready.");
  nodes.sort((a, b) => copiedAt(volume, b) - copiedAt(volume, a));
  const field = { name: "node", label: "Node", value: nodes[0].id, options: nodes.map((node) => ({ value: node.id, label: label(node) })) };
  const submit = async (body) => Boolean(await confirmPlan(`${heading}?`, "POST", `/api/volumes/${volume.id}/${action}`, { ...options, yes, body, seen: volume.version }));
  return form(heading, [field], { yes: "Show plan", submit });
}

export const move = (volume) => chooseNode(volume, "move", `Move ${volumeName(volume)}`, { yes: "Move", done: `Moving ${volumeName(volume)}.` });

export function failOver(volume) {
  return chooseNode(volume, "fail-over", `Start the services of ${volumeName(volume)} on another node`, {
    label: (node) => `${nameOf(node)}: ${copiedAt(volume, node) ? `copy from ${formatDuration(cluster.now() - copiedAt(volume, node))} ago` : "no copy, starts empty"}`,
    yes: "Start there",
    danger: true,
    done: `Starting the services of ${volumeName(volume)}.`,
  });
}

export const restore = (volume) => chooseNode(volume, "restore", `Restore ${volumeName(volume)}`, { yes: "Restore", danger: true, done: `Restoring ${volumeName(volume)}.` });

export function create() {
  const text = "A Compose file can use it with external: true. It gets a node when a service first does.";
  return form("New volume", [{ name: "name", label: "Name", required: true }, stackField()], { text, yes: "Create", submit: posting("/api/volumes", ({ name }) => `Created ${name}.`) });
}

export async function remove(volume) {
  const name = volumeName(volume);
  if (await confirmPlan(`Remove ${name}?`, "DELETE", `/api/volumes/${volume.id}`, { yes: "Remove", seen: volume.version, done: `Removed ${name}.` })) go("/volumes");
}
