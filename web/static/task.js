// The view of one task: its node, its history, and the other tasks of its slot.

import { cluster, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { alive, badge, conditionOf, desiredStateOf, empty, facts, lastLines, linkTo, listTable, mayChange, nodeLink, since, stateOf } from "./parts.js";
import { title } from "./router.js";
import { read } from "./store.js";
import { View } from "./view.js";

const formatTime = (timestamp) => timestamp && [new Date(timestamp * 1000).toLocaleString(), h("span", { class: "muted" }, " (", since(timestamp), " ago)")];

customElements.define(
  "view-task",
  class extends View {
    render() {
      const id = this.route.parts[0] ?? "";
      const task = cluster.get("task", id);
      if (!task) {
        title("Task");
        return [h("h1", {}, "Task"), cluster.synced && empty("This task is no longer in the task history.", h("p", {}, h("a", { href: "/" }, "Overview")))];
      }
      const service = cluster.get("service", task.service_id);
      const condition = conditionOf(task);
      title(nameOf(task));
      return [
        h(
          "div",
          { class: "row title" },
          h("div", { class: "grow" }, service && h("p", { class: "small" }, h("a", { href: linkTo.service(service) }, service.spec.name)), h("div", { class: "row" }, h("h1", {}, nameOf(task)), badge(condition))),
          h("a", { class: "button", href: `/logs?of=${task.id}` }, icon("logs"), "Logs"),
          stateOf(task) === "running" && mayChange(service ?? {}) && h("a", { class: "button", href: `/shell/${task.id}` }, icon("shell"), "Shell"),
        ),
        h("div", { class: "stack" }, condition.reason && this.#reason(task, condition), this.#facts(read(`/api/objects/task/${task.id}`).value ?? task), this.#otherTasks(task)),
      ];
    }

    #reason(task, { tone, reason }) {
      return h("div", { class: `problem${tone === "bad" ? "" : " minor"}`, key: "reason" }, icon("warn"), h("div", { class: "grow" }, h("p", { class: "break" }, withCode(reason)), stateOf(task) === "failed" && lastLines(task.id)));
    }

    #facts(task) {
      const status = task.status ?? {};
      return h(
        "section",
        { class: "card", key: "facts", "aria-label": "Details" },
        facts([
          ["Node", nodeLink(task.node_id)],
          ["Message", status.message && status.message !== stateOf(task) ? status.message : ""],
          ["Health", status.health],
          ["Created", formatTime(task.meta?.created_at)],
          ["Started", formatTime(status.started_at)],
          ["Running since", formatTime(status.running_since)],
          ["Finished", formatTime(status.finished_at)],
          ["Exit code", status.exit_code === undefined ? "" : `${status.exit_code}${status.oom_killed ? " (out of memory)" : ""}`],
          ["Desired state", desiredStateOf(task)],
          ["Addresses", (task.networks ?? []).flatMap((each) => (each.addresses ?? []).map((address) => h("p", { key: address }, h("code", {}, address.split("/")[0]), " ", h("span", { class: "muted" }, nameOf(cluster.get("network", each.network_id))))))],
          ["Container", status.container_id && h("span", { class: "mono" }, status.container_id.slice(0, 24))],
          ["ID", h("span", { class: "mono" }, task.id)],
        ]),
      );
    }

    #otherTasks(task) {
      const others = cluster
        .tasksOf(task.service_id)
        .filter((each) => each.id !== task.id && (task.slot ? each.slot === task.slot : each.node_id === task.node_id))
        .sort((a, b) => (b.meta?.created_at ?? 0) - (a.meta?.created_at ?? 0));
      if (others.length === 0) return null;
      return h(
        "section",
        { class: "card", key: "before", "aria-label": "Other tasks in this slot" },
        h("h2", {}, "Other tasks in this slot"),
        listTable(
          ["Created", "State", "Node", "Reason"],
          others.map((each) =>
            h(
              "tr",
              { key: each.id },
              h("td", {}, h("a", { href: linkTo.task(each) }, since(each.meta?.created_at), " ago")),
              h("td", { "data-label": "State" }, badge(conditionOf(each))),
              h("td", { "data-label": "Node" }, nodeLink(each.node_id)),
              h("td", { "data-label": "Reason", class: "muted break" }, withCode(conditionOf(each).reason || (!alive(each) && each.status?.message) || "")),
            ),
          ),
        ),
      );
    }
  },
);
