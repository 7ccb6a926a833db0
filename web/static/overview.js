// The Overview: current problems, the stacks with their addresses, and each node with its tasks.

import { cluster, nameOf } from "./cluster.js";
import { cached, h } from "./dom.js";
import { alive, badge, conditionOf, conditionOfNode, conditionOfSummary, linkTo, listTable, needsAttention, nodeMeters, plural, shouldRun, stackOf, stacks, stateOf, stateOfNode } from "./parts.js";
import { problemLists } from "./problems.js";
import { go } from "./router.js";
import { addressList, revisionText } from "./summary.js";
import { usageOf } from "./usage.js";
import { View } from "./view.js";

const MAX_NAMED_TILES = 14; // tiles show names up to this average number of tasks per node
const MAX_STACKS = 8;
const MAX_ADDRESSES = 3; // per stack
const CARD = { width: 190, height: 60, gap: 8 }; // the minimum size of a node's card without its tiles, in pixels, when tiles are small
const TILE = 16; // the pitch of small tiles, in pixels
const STEP = 10; // the number of off-screen nodes whose tasks are drawn per step

const order = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

/** Returns how many nodes fit in the window, each with this many small tiles. */
function visibleNodeCount(width, tiles) {
  const columns = Math.max(1, Math.floor((width + CARD.gap) / (CARD.width + CARD.gap)));
  const rows = Math.ceil(tiles / Math.floor((width / columns - 3 * CARD.gap) / TILE));
  return columns * Math.ceil(innerHeight / (CARD.height + rows * TILE));
}

customElements.define(
  "view-overview",
  class extends View {
    #marked = "";
    #drawn = 0; // the number of nodes whose tasks are drawn: visible ones first, the others later

    opened() {
      this.addEventListener("pointerover", (event) => this.#mark(event.target.closest?.("[data-service]")?.dataset.service ?? ""));
      this.addEventListener("focusin", (event) => this.#mark(event.target.closest?.("[data-service]")?.dataset.service ?? ""));
      this.addEventListener("pointerleave", () => this.#mark(""));
      this.addEventListener("keydown", (event) => this.#onArrowKey(event));
    }

    /** Highlights all tasks of a service. */
    #mark(service) {
      if (service === this.#marked) return;
      this.#marked = service;
      for (const each of this.querySelectorAll(".tile.same")) each.classList.remove("same");
      if (service) for (const each of this.querySelectorAll(`.tile[data-service="${CSS.escape(service)}"]`)) each.classList.add("same");
      this.classList.toggle("marking", Boolean(service));
    }

    /** Arrow keys move between tiles; Tab moves between nodes. */
    #onArrowKey(event) {
      const tile = event.target.closest?.(".tile");
      const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
      if (!tile || !step) return;
      const next = tile[step > 0 ? "nextElementSibling" : "previousElementSibling"];
      if (!next) return;
      event.preventDefault();
      tile.tabIndex = -1;
      next.tabIndex = 0;
      next.focus();
    }

    render() {
      if (!cluster.synced) return [h("h1", { class: "visually-hidden" }, "Overview"), h("p", { class: "muted" }, "Loading …")];
      const stack = this.route.query.get("stack") ?? "";
      const nodes = cluster.all("node");
      const tasks = cluster.every("task").filter(alive);
      const small = tasks.length > MAX_NAMED_TILES * Math.max(nodes.length, 1);
      const drawn = small ? this.#nodesToDraw(nodes.length, tasks.length) : nodes.length;
      const unassigned = tasks.filter((task) => !task.node_id && this.#isInStack(task, stack));
      return [
        h("h1", { class: "visually-hidden" }, "Overview"),
        problemLists(),
        this.#stacks(stack),
        h("div", { class: "row summary", key: "summary" }, h("p", { class: "muted grow" }, this.#summary(nodes, tasks)), this.#stackSelect(stack)),
        h(
          "div",
          { class: small ? "node-cards small" : "node-cards", key: "nodes" },
          unassigned.length > 0 &&
            h("section", { class: "card node-card unassigned", key: "unassigned", "aria-label": "Unassigned tasks" }, h("div", { class: "row head" }, h("h2", { class: "grow" }, "Not assigned to a node")), this.#tiles(unassigned, small, "not assigned to a node")),
          nodes.map((node, i) => cached(node.id, [cluster.version(`tasks on ${node.id}`), node, conditionOfNode(node).label, small, stack, usageOf("machine", node.id), i < drawn], () => this.#nodeCard(node, small, stack, i < drawn))),
        ),
      ];
    }

    /** Returns the number of nodes to draw with tasks now, and schedules the next step. */
    #nodesToDraw(all, tasks) {
      this.#drawn ||= visibleNodeCount(this.clientWidth, tasks / all);
      const now = this.#drawn;
      if (now < all) {
        setTimeout(() => {
          this.#drawn = Math.max(this.#drawn, now + STEP);
          this.update();
        });
      }
      return now;
    }

    #isInStack(task, stack) {
      return !stack || stackOf(cluster.get("service", task.service_id) ?? {}) === stack;
    }

    /** Lists the stacks, or only the `chosen` one. Those that need attention come first. */
    #stacks(chosen) {
      const all = cluster.all("stack").filter(({ id }) => !chosen || id === chosen);
      if (all.length === 0) return null;
      const listed = all.sort((a, b) => needsAttention(b) - needsAttention(a)).slice(0, MAX_STACKS);
      const row = (stack) =>
        h(
          "tr",
          { key: stack.id },
          h("td", {}, h("a", { class: "strong break", href: linkTo.stack(stack.id) }, stack.id)),
          h("td", { "data-label": "State" }, badge(conditionOfSummary(stack))),
          h("td", { "data-label": "Addresses" }, addressList(stack.addresses, MAX_ADDRESSES)),
          h("td", { "data-label": "Deployed", class: "muted" }, h("div", {}, revisionText(stack))),
        );
      return h(
        "section",
        { class: "card applications", key: "stacks", "aria-label": "Stacks" },
        listTable(["Stack", "State", "Addresses", "Deployed"], listed.map(row)),
        all.length > listed.length && h("p", {}, h("a", { href: "/stacks" }, `All ${all.length} stacks`)),
      );
    }

    #summary(nodes, tasks) {
      if (!cluster.live) return "";
      const ready = nodes.filter((node) => stateOfNode(node) === "ready").length;
      const down = new Set(nodes.filter((node) => stateOfNode(node) === "down").map((node) => node.id));
      const running = tasks.filter((task) => stateOf(task) === "running" && !down.has(task.node_id)).length;
      const up = ready === nodes.length ? plural(nodes.length, "node") : `${ready} of ${plural(nodes.length, "node")} ready`;
      return `${up} · ${plural(cluster.all("service").length, "service")} · ${plural(running, "task")} running`;
    }

    #stackSelect(stack) {
      const names = stacks().map((each) => each.name).filter(Boolean);
      if (names.length < 2) return null;
      return h(
        "select",
        { class: "choice", "aria-label": "Stack", value: stack, onchange: (event) => go(event.target.value ? `/?stack=${encodeURIComponent(event.target.value)}` : "/", { replace: true }) },
        h("option", { value: "" }, "All stacks"),
        names.map((name) => h("option", { value: name, key: name }, name)),
      );
    }

    #nodeCard(node, small, stack, drawn) {
      const condition = conditionOfNode(node);
      const tasks = cluster.tasksOn(node.id).filter((task) => alive(task) && this.#isInStack(task, stack));
      return h(
        "section",
        { class: `card node-card ${condition.tone}`, key: node.id, "aria-label": `Node ${nameOf(node)}` },
        h(
          "div",
          { class: "row head" },
          h("h2", { class: "grow cut" }, h("a", { href: linkTo.node(node) }, nameOf(node))),
          node.manager_status && h("span", { class: "muted small" }, node.manager_status.leader ? "leader" : "manager"),
          condition.tone !== "good" && badge(condition),
        ),
        this.#usage(node),
        drawn ? this.#tiles(tasks, small, `on ${nameOf(node)}`) : h("p", { class: "muted small" }, plural(tasks.length, "task")),
      );
    }

    #usage(node) {
      const used = usageOf("machine", node.id);
      if (!used || stateOfNode(node) === "down") return null;
      return h("div", { class: "meters" }, nodeMeters(node, used));
    }

    #tiles(tasks, small, where) {
      if (tasks.length === 0) return h("p", { class: "muted small" }, "No tasks.");
      const sorted = tasks.sort((a, b) => order(a.service_name ?? "", b.service_name ?? "") || (a.slot ?? 0) - (b.slot ?? 0) || order(a.id, b.id));
      return h("div", { class: "tiles", role: "group", "aria-label": `${plural(tasks.length, "task")} ${where}` }, sorted.map((task, i) => this.#tile(task, small, i === 0)));
    }

    #tile(task, small, first) {
      const { tone, label, reason } = conditionOf(task);
      const name = `${task.service_name ?? ""}.${task.slot ?? "·"}`;
      const text = `${name}: ${label}${reason ? `, ${reason}` : ""}`;
      const service = cluster.get("service", task.service_id);
      const stack = service ? stackOf(service) : "";
      const rest = stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
      return h(
        "a",
        { key: task.id, class: `tile ${tone}${shouldRun(task) ? "" : " stopping"}`, href: linkTo.task(task), "data-service": task.service_id, "aria-label": small ? undefined : text, title: text, tabindex: first ? "0" : "-1" },
        !small && [stack && [h("span", { class: "stack-name" }, stack), " "], h("span", { class: "cut" }, rest.replace(/\.·$/, ""))],
      );
    }
  },
);
