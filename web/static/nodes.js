// The Nodes view: all nodes, or one with its usage and tasks.

import { showCores } from "./chart.js";
import { byName, cluster, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { activate, changeRole, drain, editLabels, join, pause, reboot, removeNode, roleOf } from "./node-actions.js";
import { alive, badge, conditionOf, conditionOfNode, empty, errorLine, facts, linkTo, listTable, nodeMeters, plural, problemCard, rebootLabel, since, size, stateOfNode } from "./parts.js";
import { pathsCard } from "./paths.js";
import { title } from "./router.js";
import { may } from "./session.js";
import { read } from "./store.js";
import { upgradeCard } from "./upgrade.js";
import { usageOf } from "./usage.js";
import { usageCharts } from "./usage_charts.js";
import { View } from "./view.js";

const availabilityOf = (node) => node.spec.availability ?? "active";
const tasksOn = (node) => cluster.tasksOn(node.id).filter(alive);
const volumesOn = (node) => cluster.all("volume").filter((volume) => volume.node_id === node.id && !cluster.status("volume", volume.id).is_kept);

customElements.define(
  "view-nodes",
  class extends View {
    #showsDisk = false;

    render() {
      const [name] = this.route.parts;
      title(name ?? "Nodes");
      const node = name === undefined ? undefined : cluster.named("node", name);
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
      const used = usageOf("machine", node.id, { node: node.id });
      const { nano_cpus: cpus = 0, memory = 0 } = description.resources ?? {};
      const tasks = tasksOn(node).sort((a, b) => byName(nameOf(a), nameOf(b)));
      return [
        h("div", { class: "row title" }, h("div", { class: "row grow" }, h("h1", {}, nameOf(node)), badge(conditionOfNode(node))), may("admin") && this.#actions(node)),
        h(
          "div",
          { class: "stack" },
          problemCard("node", node.id),
          may("admin") && upgradeCard(node),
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
                    h("td", { "data-label": "State" }, badge(conditionOf(task))),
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
      const drained = availabilityOf(node) === "drain";
      return [
        drained || availabilityOf(node) === "pause"
          ? h("button", { key: "work", class: "button primary", onclick: () => activate(node) }, icon("start"), "Activate")
          : [
              h("button", { key: "pause", class: "button", onclick: () => pause(node), title: "Keep its tasks, but assign no new ones" }, icon("stop"), "Pause"),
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
      if (stateOfNode(node) !== "ready") return null;
      if (!this.#showsDisk) return h("button", { class: "link", onclick: () => ((this.#showsDisk = true), this.update()) }, "Show disk usage by type");
      const { value: disk, error } = read(`/api/nodes/${node.id}/disk`);
      if (error || !disk) return errorLine(error) || h("p", { class: "muted" }, "Measuring …");
      return facts([
        ["Images", diskUsage(disk.images)],
        ["Containers", diskUsage(disk.containers)],
        ["Volumes", diskUsage(disk.volumes)],
        ["Build cache", diskUsage(disk.build_cache)],
      ]);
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
