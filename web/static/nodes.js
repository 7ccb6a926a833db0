// The machines of the cluster, and how further ones join.

import { act } from "./api.js";
import { chart } from "./chart.js";
import { byName, cluster, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { follow, use } from "./figures.js";
import { icon } from "./icons.js";
import { confirm, dialog, form } from "./notices.js";
import { alive, badge, conditionOf, conditionOfNode, copied, empty, facts, linkTo, meter, plural, since, size, stateOfNode, troubleOf, wanted } from "./parts.js";
import { go, title } from "./router.js";
import { may } from "./session.js";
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
    watches = ["node", "task", "volume", "said", "figures"];
    ticks = true;
    #disks = {};

    #following = null;
    #stop = null;

    closed() {
      this.#stop?.();
    }

    /** The figures, with the last hour of one node where that is shown. */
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
      if (name === undefined) return this.#all();
      if (!node) return [h("h1", {}, name), cluster.synced && empty(`There is no node called ${name} (any more).`, h("p", {}, h("a", { href: "/nodes" }, "All nodes")))];
      return this.#one(node);
    }

    // -------------------------------------------------------------------------------- all

    #all() {
      const nodes = cluster.all("node");
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Nodes"), may("admin") && h("button", { class: "button primary", onclick: join }, icon("plus"), "Add a machine")),
        h(
          "section",
          { class: "card", "aria-label": "Nodes" },
          h(
            "table",
            { class: "list folds nodes" },
            h("thead", {}, h("tr", {}, ["Node", "State", "Role", "Tasks", "CPU", "Memory", "Address"].map((each) => h("th", { scope: "col" }, each)))),
            h("tbody", {}, nodes.map((node) => this.#row(node))),
          ),
        ),
      ];
    }

    #row(node) {
      const used = use("node", node.id);
      const { nano_cpus: cpus = 0, memory = 0 } = node.description?.resources ?? {};
      return h(
        "tr",
        { key: node.id },
        h("td", {}, h("a", { class: "strong break", href: linkTo.node(node) }, nameOf(node))),
        h("td", { "data-label": "State" }, badge(conditionOfNode(node))),
        h("td", { "data-label": "Role" }, role(node)),
        h("td", { "data-label": "Tasks" }, String(tasksOn(node).length)),
        h("td", { "data-label": "CPU" }, used ? meter("", used.cpu, cpus / 1e9, `${used.cpu.toFixed(1)} of ${cpus / 1e9}`) : String(cpus / 1e9)),
        h("td", { "data-label": "Memory" }, used ? meter("", used.memory, memory, size(used.memory)) : size(memory)),
        h("td", { "data-label": "Address", class: "mono" }, node.status?.addr),
      );
    }

    // -------------------------------------------------------------------------------- one

    #one(node) {
      const about = node.description ?? {};
      const used = use("node", node.id);
      const { nano_cpus: cpus = 0, memory = 0 } = about.resources ?? {};
      const tasks = tasksOn(node).sort((a, b) => byName(nameOf(a), nameOf(b)));
      return [
        h("div", { class: "row title" }, h("div", { class: "row grow" }, h("h1", {}, nameOf(node)), badge(conditionOfNode(node))), may("admin") && this.#actions(node)),
        h(
          "div",
          { class: "stack" },
          troubleOf("node", node.id),
          h(
            "div",
            { class: "pair", key: "pair" },
            h(
              "section",
              { class: "card", "aria-label": "What its tasks use" },
              h("h2", {}, "What its tasks use"),
              used
                ? [chart("CPU", used.cpuHour, used.cpu, cpus / 1e9, (value) => `${+value.toFixed(1)}`), chart("Memory", used.memoryHour, used.memory, memory, size)]
                : h("p", { class: "muted" }, "Nothing is known yet."),
              this.#disk(node),
            ),
            h(
              "section",
              { class: "card", "aria-label": "What it is" },
              h("h2", {}, "What it is"),
              facts([
                ["Role", role(node)],
                [stateOfNode(node) === "ready" ? "Ready for" : "So for", since(node.status?.since)],
                ["Address", h("span", { class: "mono" }, node.status?.addr ?? "")],
                ["Machine", [about.os_name, about.platform?.architecture, about.kernel].filter(Boolean).join(" · ")],
                ["pyswarm", about.engine_version],
                ["Devices", (about.devices ?? []).join(", ")],
                ["Volumes", volumesOn(node).length > 0 && volumesOn(node).map((volume) => h("p", { key: volume.id }, h("a", { class: "break", href: linkTo.volume(volume) }, volume.spec.name), !volume.copies?.length && h("span", { class: "muted" }, " (only copy)")))],
                ["Labels", this.#labels(node)],
                ["Events", h("a", { href: `/events?of=${encodeURIComponent(nameOf(node))}` }, "What happened to it")],
              ]),
            ),
          ),
          h(
            "section",
            { class: "card", key: "tasks", "aria-label": "Tasks" },
            h("h2", {}, plural(tasks.length, "task")),
            tasks.length > 0 &&
              h(
                "table",
                { class: "list folds" },
                h("thead", {}, h("tr", {}, ["Task", "State", "For"].map((each) => h("th", { scope: "col" }, each)))),
                h(
                  "tbody",
                  {},
                  tasks.map((task) =>
                    h(
                      "tr",
                      { key: task.id },
                      h("td", {}, h("a", { class: "strong break", href: linkTo.task(task) }, nameOf(task))),
                      h("td", { "data-label": "State" }, badge(conditionOf(task)), !wanted(task) && h("span", { class: "muted" }, boundToNode(task, node) ? " waits for its volume" : " is being rescheduled")),
                      h("td", { "data-label": "For", class: "muted" }, since(task.status?.timestamp)),
                    ),
                  ),
                ),
              ),
          ),
        ),
      ];
    }

    /** Their keys keep a click on the button that it was meant for, while others come and go beside it. */
    #actions(node) {
      const name = nameOf(node);
      const path = `/api/nodes/${node.id}`;
      const drained = availabilityOf(node) === "drain";
      return [
        drained || availabilityOf(node) === "pause"
          ? h("button", { key: "work", class: "button primary", onclick: () => act("POST", `${path}/availability`, { availability: "active" }, `${name} takes tasks again.`) }, icon("start"), "Let it work")
          : [
              h("button", { key: "pause", class: "button", onclick: () => act("POST", `${path}/availability`, { availability: "pause" }, `${name} takes no new tasks.`), title: "It keeps its tasks, and gets no new ones" }, icon("stop"), "Pause"),
              h("button", { key: "drain", class: "button", onclick: () => drain(node) }, icon("leave"), "Drain"),
            ],
        h("button", { key: "role", class: "button", onclick: () => turn(node) }, icon("people"), roleOf(node) === "manager" ? "Make it a worker" : "Make it a manager"),
        stateOfNode(node) !== "ready" && h("button", { key: "remove", class: "button", onclick: () => removeNode(node) }, icon("remove"), "Remove"),
      ];
    }

    #labels(node) {
      const labels = Object.entries(node.spec.labels ?? {});
      return [
        labels.map(([name, value]) => h("p", { key: name, class: "mono break" }, `${name}=${value}`)),
        may("admin") && h("button", { class: "link", key: "edit", onclick: () => editLabels(node) }, labels.length ? "Change" : "Add one"),
      ];
    }

    #disk(node) {
      const found = this.#disks[node.id];
      if (found) {
        return facts([
          ["Images", taken(found.images)],
          ["Containers", taken(found.containers)],
          ["Volumes", taken(found.volumes)],
          ["Build cache", taken(found.build_cache)],
        ]);
      }
      return stateOfNode(node) === "ready" && h("button", { class: "link", onclick: () => this.#ask(node) }, "What is on its disk?");
    }

    async #ask(node) {
      const found = await act("GET", `/api/nodes/${node.id}/disk`);
      if (found) this.#disks[node.id] = found;
      this.update();
    }
  },
);

function taken([bytes, spare] = [0, 0]) {
  return [size(bytes), spare > 1e6 && h("span", { class: "muted" }, `, of which ${size(spare)} are not needed`)];
}

function role(node) {
  const { leader, reachability } = node.manager_status ?? {};
  if (roleOf(node) !== (node.role ?? "worker")) return `becomes a ${roleOf(node)}`;
  if (!node.manager_status) return "worker";
  return leader ? "manager, leads" : reachability === "unreachable" ? "manager, not reached" : "manager";
}

async function drain(node) {
  const count = tasksOn(node).length;
  const yes = await confirm(`Drain ${nameOf(node)}?`, {
    text: `${plural(count, "task")} on it ${count === 1 ? "goes" : "go"} to other nodes. Services with a volume here move together with their data, or wait.`,
    yes: "Drain",
  });
  if (yes) await act("POST", `/api/nodes/${node.id}/availability`, { availability: "drain" }, `${nameOf(node)} is being drained.`);
}

async function turn(node) {
  const to = roleOf(node) === "manager" ? "worker" : "manager";
  const left = cluster.all("node").filter((each) => roleOf(each) === "manager").length + (to === "manager" ? 1 : -1);
  const yes = await confirm(`Make ${nameOf(node)} a ${to}?`, {
    text: `There are then ${plural(left, "manager")}, of which ${Math.floor((left - 1) / 2)} may fail at a time.${left % 2 ? "" : " An odd number is better."}`,
    yes: to === "manager" ? "Make it a manager" : "Make it a worker",
    danger: left < 1,
  });
  if (yes) await act("POST", `/api/nodes/${node.id}/role`, { role: to }, `${nameOf(node)} becomes a ${to}.`);
}

async function removeNode(node) {
  const found = await act("GET", `/api/nodes/${node.id}/removal`);
  if (!found) return;
  const rescheduled = found.warnings.length ? "Tasks without a volume on it start on other nodes." : "Its tasks start on other nodes.";
  const text = `For a machine that will not come back: the cluster forgets it. ${rescheduled}`;
  const yes = await confirm(`Remove ${nameOf(node)}?`, { text, warnings: found.warnings, yes: "Remove", danger: true });
  if (yes && (await act("DELETE", `/api/nodes/${node.id}?force=1`, undefined, `${nameOf(node)} is removed.`))) go("/nodes");
}

async function editLabels(node) {
  const text = Object.entries(node.spec.labels ?? {}).map(([name, value]) => `${name}=${value}`).join("\n");
  const given = await form(`Labels of ${nameOf(node)}`, [{ name: "labels", label: "One a line: name=value", type: "lines", value: text }], { text: "Services choose nodes by them: node.labels.NAME == VALUE." });
  if (!given) return;
  const labels = Object.fromEntries(given.labels.split("\n").map((line) => line.trim()).filter(Boolean).map((line) => [line.split("=")[0].trim(), line.includes("=") ? line.slice(line.indexOf("=") + 1).trim() : ""]));
  await act("POST", `/api/nodes/${node.id}/labels`, { labels }, "The labels are changed.");
}

async function join() {
  let commands = await act("GET", "/api/join");
  if (!commands) return;
  await dialog(
    "Add a machine",
    (close, draw) => [
      h("p", {}, "Install pyswarm on it, and type there as root:"),
      h("h3", { class: "above" }, "As a worker"),
      copied(commands.worker, "Copy the command for a worker"),
      h("h3", { class: "above" }, "As a manager"),
      copied(commands.manager, "Copy the command for a manager"),
      h("p", { class: "muted small above" }, "Whoever has such a command can join. After a while, or when one got about, make new ones: machines that have joined stay."),
      h(
        "div",
        { class: "row end" },
        h("button", {
          class: "button quiet",
          onclick: async () => {
            commands = (await act("POST", "/api/join/rotate", {}, "The commands before are worth nothing any more.")) ?? commands;
            draw();
          },
        }, "Make new ones"),
        h("button", { class: "button primary", autofocus: true, onclick: () => close() }, "Done"),
      ),
    ],
    { wide: true },
  );
}

