// The Nodes view, and the dialog for adding a node.

import { act, fetchJson, posting, withAccepted } from "./api.js";
import { showCores } from "./chart.js";
import { byName, cluster, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { follow, usageOf } from "./usage.js";
import { usageCharts } from "./usage_charts.js";
import { icon } from "./icons.js";
import { confirm, dialog, form, notify, notifyError } from "./notices.js";
import { alive, badge, conditionOf, conditionOfNode, copyable, empty, facts, linkTo, listTable, nodeMeters, plural, problemCard, quoted, rebootLabel, shouldRun, since, size, stateOfNode, withCode } from "./parts.js";
import { pathsCard } from "./paths.js";
import { go, title } from "./router.js";
import { may } from "./session.js";
import "./upgrade.js";
import { View } from "./view.js";

const availabilityOf = (node) => node.spec.availability ?? "active";
const roleOf = (node) => node.spec.role ?? "worker";
const tasksOn = (node) => cluster.tasksOn(node.id).filter(alive);
const volumesOn = (node) => cluster.all("volume").filter((volume) => volume.node_id === node.id);

/** Whether the task mounts a volume that lives on its node, so that its successor cannot simply start elsewhere. */
function boundToNode(task, node) {
  const names = new Set(volumesOn(node).map((volume) => volume.spec.name));
  const mounts = cluster.get("service", task.service_id)?.spec.task?.container?.mounts ?? [];
  return mounts.some((mount) => names.has(mount.source) || names.has(`${mount.source}.${task.slot}`));
}

customElements.define(
  "view-nodes",
  class extends View {
    watches = ["node", "task", "volume", "status", "usage"];
    ticks = true;
    #disks = {};

    #following = null;
    #stop = null;

    closed() {
      this.#stop?.();
    }

    /** Streams usage, including the last hour of the node that is shown. */
    #follow(hours) {
      if (this.#following === hours.join()) return;
      this.#stop?.();
      this.#following = hours.join();
      this.#stop = follow([], hours);
    }

    render() {
      const [name] = this.route.parts;
      title(name ?? "Nodes");
      const node = name === undefined ? undefined : cluster.named("node", name);
      this.#follow(node ? [node.id] : []);
      if (name === undefined) return this.#list();
      if (!node) return [h("h1", {}, name), cluster.synced && empty(`There is no node named ${name}.`, h("p", {}, h("a", { href: "/nodes" }, "All nodes")))];
      return this.#detail(node);
    }

    // -------------------------------------------------------------------------------- the list

    #list() {
      const nodes = cluster.all("node");
      const versions = new Set(nodes.map((node) => node.description?.engine_version).filter(Boolean));
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Nodes"), may("admin") && h("button", { class: "button primary", onclick: join }, icon("plus"), "Add a node")),
        versions.size > 1 && h("p", { class: "muted versions", key: "versions" }, `The nodes run different versions (${[...versions].sort(byName).join(", ")}). During an upgrade, a node's page shows its current step.`),
        h(
          "section",
          { class: "card scroll", key: "nodes", "aria-label": "Nodes" },
          listTable(["Node", "State", "Role", "Tasks", "CPU", "Memory", "Disk", "Version", "Address"], nodes.map((node) => this.#row(node)), { class: "list folds nodes" }),
        ),
        nodes.length > 1 && pathsCard(),
      ];
    }

    #row(node) {
      const used = usageOf("machine", node.id);
      const meters = used && stateOfNode(node) !== "down" ? nodeMeters(node, used, false) : [];
      return h(
        "tr",
        { key: node.id },
        h("td", {}, h("a", { class: "strong break", href: linkTo.node(node) }, nameOf(node))),
        h("td", { "data-label": "State" }, badge(conditionOfNode(node))),
        h("td", { "data-label": "Role" }, role(node)),
        h("td", { "data-label": "Tasks" }, String(tasksOn(node).length)),
        ["CPU", "Memory", "Disk"].map((label, i) => h("td", { "data-label": label }, meters[i])),
        h("td", { "data-label": "Version" }, node.description?.engine_version),
        h("td", { "data-label": "Address", class: "mono" }, node.status?.addr),
      );
    }

    // -------------------------------------------------------------------------------- one node

    #detail(node) {
      const description = node.description ?? {};
      const used = usageOf("machine", node.id);
      const { nano_cpus: cpus = 0, memory = 0 } = description.resources ?? {};
      const tasks = tasksOn(node).sort((a, b) => byName(nameOf(a), nameOf(b)));
      return [
        h("div", { class: "row title" }, h("div", { class: "row grow" }, h("h1", {}, nameOf(node)), badge(conditionOfNode(node))), may("admin") && this.#actions(node)),
        h(
          "div",
          { class: "stack" },
          problemCard("node", node.id),
          may("admin") && h("node-upgrade", { own: true, key: `upgrade ${node.id}`, node: node.id }),
          h(
            "div",
            { class: "pair", key: "pair" },
            h(
              "section",
              { class: "card", "aria-label": "Resource usage" },
              usageCharts(
                "Resource usage",
                node.id,
                used,
                [
                  { name: "cpu", label: "CPU cores", limit: cpus / 1e9, show: showCores },
                  { name: "memory", label: "Memory", limit: memory, show: size },
                  ...(!used || used.disk_size > 0 ? [{ name: "disk", label: "Disk", limit: used?.disk_size, show: size }] : []),
                ],
                "No data has been reported.",
              ),
              this.#disk(node),
            ),
            h(
              "section",
              { class: "card", "aria-label": "Details" },
              h("h2", {}, "Details"),
              facts([
                ["Role", role(node)],
                [{ ready: "Ready for", down: "Down for" }[stateOfNode(node)] ?? "In this state for", since(node.status?.since)],
                ["Address", h("span", { class: "mono" }, node.status?.addr ?? "")],
                ["Observed address", node.addresses?.translated && node.addresses.observed && h("span", { class: "mono" }, node.addresses.observed)],
                ["System", [description.os_name, description.platform?.architecture, description.kernel].filter(Boolean).join(" · ")],
                ["Version", description.engine_version],
                ["Reboot", node.reboot?.phase === "failed" ? withCode(`Failed: ${node.reboot.reason.text}`) : (node.reboot?.reason?.text ?? (description.reboot_required && "The machine asks for one"))],
                ["Devices", (description.devices ?? []).join(", ")],
                ["Volumes", volumesOn(node).length > 0 && volumesOn(node).map((volume) => h("p", { key: volume.id }, h("a", { class: "break", href: linkTo.volume(volume) }, volume.spec.name), !volume.copies?.length && h("span", { class: "muted" }, " (only copy)")))],
                ["Labels", this.#labels(node)],
                ["Events", h("a", { href: `/events?of=${encodeURIComponent(nameOf(node))}` }, "Show events")],
              ]),
            ),
          ),
          cluster.all("node").length > 1 && stateOfNode(node) === "ready" && pathsCard(node.id),
          h(
            "section",
            { class: "card", key: "tasks", "aria-label": "Tasks" },
            h("h2", {}, plural(tasks.length, "task")),
            tasks.length > 0 &&
              listTable(
                ["Task", "State", "Age"],
                tasks.map((task) =>
                  h(
                    "tr",
                    { key: task.id },
                    h("td", {}, h("a", { class: "strong break", href: linkTo.task(task) }, nameOf(task))),
                    h("td", { "data-label": "State" }, badge(conditionOf(task)), !shouldRun(task) && h("span", { class: "muted" }, boundToNode(task, node) ? " is waiting for its volume" : " is being rescheduled")),
                    h("td", { "data-label": "Age", class: "muted" }, since(task.status?.timestamp)),
                  ),
                ),
              ),
          ),
        ),
      ];
    }

    /** The keys keep each button's element stable, so that a click is not lost when other buttons appear or disappear. */
    #actions(node) {
      const name = nameOf(node);
      const path = `/api/nodes/${node.id}`;
      const drained = availabilityOf(node) === "drain";
      return [
        drained || availabilityOf(node) === "pause"
          ? h("button", { key: "work", class: "button primary", onclick: () => activate(node) }, icon("start"), "Activate")
          : [
              h("button", { key: "pause", class: "button", onclick: () => act("POST", `${path}/availability`, { availability: "pause" }, `Paused ${name}.`), title: "Keep its tasks, but assign no new ones" }, icon("stop"), "Pause"),
              h("button", { key: "drain", class: "button destructive", onclick: () => drain(node) }, icon("leave"), "Drain"),
            ],
        stateOfNode(node) === "ready" && !rebootLabel(node) && h("button", { key: "reboot", class: "button", onclick: () => reboot(node) }, icon("restart"), "Reboot"),
        h("button", { key: "role", class: "button", onclick: () => changeRole(node) }, icon("users"), roleOf(node) === "manager" ? "Demote" : "Promote"),
        stateOfNode(node) !== "ready" && h("button", { key: "remove", class: "button destructive", onclick: () => removeNode(node) }, icon("remove"), "Remove"),
      ];
    }

    #labels(node) {
      const labels = Object.entries(node.spec.labels ?? {});
      return [
        labels.map(([name, value]) => h("p", { key: name, class: "mono break" }, `${name}=${value}`)),
        may("admin") && h("button", { class: "link", key: "edit", onclick: () => editLabels(node) }, labels.length ? "Edit labels" : "Add labels"),
      ];
    }

    #disk(node) {
      const found = this.#disks[node.id];
      if (found) {
        return facts([
          ["Images", diskUsage(found.images)],
          ["Containers", diskUsage(found.containers)],
          ["Volumes", diskUsage(found.volumes)],
          ["Build cache", diskUsage(found.build_cache)],
        ]);
      }
      return stateOfNode(node) === "ready" && h("button", { class: "link", onclick: () => this.#loadDiskUsage(node) }, "Show disk usage by type");
    }

    async #loadDiskUsage(node) {
      const found = await act("GET", `/api/nodes/${node.id}/disk`);
      if (found) this.#disks[node.id] = found;
      this.update();
    }
  },
);

function diskUsage([bytes, reclaimable] = [0, 0]) {
  return [size(bytes), reclaimable > 1e6 && h("span", { class: "muted" }, `, ${size(reclaimable)} reclaimable`)];
}

function role(node) {
  const { leader, reachability } = node.manager_status ?? {};
  if (roleOf(node) !== (node.role ?? "worker")) return `becoming a ${roleOf(node)}`;
  if (!node.manager_status) return "worker";
  return leader ? "manager (leader)" : reachability === "unreachable" ? "manager (unreachable)" : "manager";
}

export function activate(node) {
  return act("POST", `/api/nodes/${node.id}/availability`, { availability: "active" }, `Activated ${nameOf(node)}.`);
}

async function drain(node) {
  const count = tasksOn(node).length;
  const yes = await confirm(`Drain ${nameOf(node)}?`, {
    text: `${plural(count, "task")} will be rescheduled on other nodes. A service with a volume on this node moves with its data, or waits if no other node can take it.`,
    yes: "Drain",
  });
  if (yes) await act("POST", `/api/nodes/${node.id}/availability`, { availability: "drain" }, `Draining ${nameOf(node)}.`);
}

async function reboot(node) {
  const yes = await confirm(`Reboot ${nameOf(node)}?`, {
    text: "Its stateless replicas move to other nodes first, where there is room. Its volumes stay, so their services pause until it is back.",
    yes: "Reboot",
  });
  if (yes) await act("POST", `/api/nodes/${node.id}/reboot`, {}, `${nameOf(node)} will reboot.`);
}

async function changeRole(node) {
  const to = roleOf(node) === "manager" ? "worker" : "manager";
  const managers = cluster.all("node").filter((each) => roleOf(each) === "manager").length + (to === "manager" ? 1 : -1);
  const yes = await confirm(`${to === "manager" ? "Promote" : "Demote"} ${nameOf(node)} to a ${to}?`, {
    text: `The cluster will have ${plural(managers, "manager")} and tolerate ${plural(Math.max(0, Math.floor((managers - 1) / 2)), "manager failure")}.${managers % 2 ? "" : " An odd number of managers is recommended."}`,
    yes: to === "manager" ? "Promote" : "Demote",
    danger: managers < 1,
  });
  if (yes) await act("POST", `/api/nodes/${node.id}/role`, { role: to }, `${nameOf(node)} is becoming a ${to}.`);
}

export async function removeNode(node) {
  const found = await act("GET", `/api/nodes/${node.id}/removal`);
  if (!found) return;
  const rescheduled = found.warnings.length ? "Tasks without a volume on it start on other nodes." : "Its tasks start on other nodes.";
  const text = `Do this only if the machine is gone permanently. ${rescheduled}`;
  const yes = await confirm(`Remove ${nameOf(node)}?`, { text, warnings: found.warnings, yes: "Remove", danger: true });
  if (!yes) return;
  try {
    await fetchJson("DELETE", withAccepted(`/api/nodes/${node.id}`, found.risks));
  } catch (error) {
    if (error.status !== 409) return notifyError(error.message);
    if (!(await forceRemoval(node, error.message, found.risks))) return;
  }
  notify(`Removed ${nameOf(node)}.`);
  go("/nodes");
}

/** Shows why the managers refuse to remove the node, and offers what `node rm --force` does. */
function forceRemoval(node, refusal, risks) {
  const name = nameOf(node);
  return form(`${name} was not removed`, [{ name: "name", label: `Type ${name} to remove it anyway`, required: true }], {
    text: withCode(`${refusal.replaceAll("\n", ". ")}.`),
    yes: "Force removal",
    danger: true,
    async submit(values) {
      if (values.name !== name) throw new Error(`The node's name is ${name}.`);
      await fetchJson("DELETE", withAccepted(`/api/nodes/${node.id}?force=1`, risks));
    },
  });
}

async function editLabels(node) {
  const text = Object.entries(node.spec.labels ?? {}).map(([name, value]) => `${name}=${value}`).join("\n");
  const submit = (given) => {
    const labels = Object.fromEntries(given.labels.split("\n").map((line) => line.trim()).filter(Boolean).map((line) => [line.split("=")[0].trim(), line.includes("=") ? line.slice(line.indexOf("=") + 1).trim() : ""]));
    return posting(`/api/nodes/${node.id}/labels`, () => "Saved the labels.")({ labels });
  };
  await form(`Labels of ${nameOf(node)}`, [{ name: "labels", label: "One name=value per line", type: "lines", value: text }], { text: "Placement constraints can refer to labels: node.labels.NAME == VALUE.", submit });
}

export async function join() {
  let commands = await act("GET", "/api/join");
  if (!commands) return;
  let login = "";
  await dialog(
    "Add a node",
    (close, draw) => [
      h("label", { class: "field" }, h("span", {}, "The new server's SSH login"), h("input", { placeholder: "root@server2", autocomplete: "off", spellcheck: "false", oninput: (event) => ((login = event.target.value.trim().replace("ssh://", "")), draw()) })),
      h("p", { class: "above" }, "Run this on a manager, or where you created the cluster. It installs pyswarm on the server, which needs Debian 12 or newer (Ubuntu 24.04 is untested), and joins it as a worker:"),
      copyable(`pyswarm node add ${quoted(`ssh://${login || "root@server2"}`)}`, "Copy the command that adds the server"),
      h("p", { class: "above" }, "If the server already has pyswarm, you can instead run one of these commands there as root:"),
      h("h3", { class: "above" }, "As a worker"),
      copyable(commands.worker, "Copy the command for a worker"),
      h("h3", { class: "above" }, "As a manager"),
      copyable(commands.manager, "Copy the command for a manager"),
      h("p", { class: "muted small above" }, "Anyone with these tokens can join the cluster. If a token has leaked, rotate the tokens. Existing nodes are not affected."),
      h(
        "div",
        { class: "row end" },
        h("button", {
          class: "button quiet",
          onclick: async () => {
            commands = (await act("POST", "/api/join/rotate", {}, "The previous tokens are no longer valid.")) ?? commands;
            draw();
          },
        }, "Rotate tokens"),
        h("button", { class: "button primary", onclick: () => close() }, "Done"),
      ),
    ],
    { wide: true },
  );
}

