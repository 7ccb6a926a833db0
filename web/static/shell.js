// The Shell view: a terminal in a container on any node.

import { byName, cluster, hostOf, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { mayChange } from "./parts.js";
import { go } from "./router.js";
import { View } from "./view.js";

customElements.define(
  "view-shell",
  class extends View {
    #count = 0; // counts the opened shells, so that each gets a new iframe
    #command = ""; // what the next terminal runs
    #status = "";
    #ended = false;
    #connected = false;
    #onMessage = ({ data, source, origin }) => {
      if (origin !== location.origin || source !== this.querySelector("iframe")?.contentWindow) return;
      if (data.leave) this.querySelector("select").focus();
      if (data.open) this.#connected = true;
      if (data.ended || data.closed) {
        this.#status ||= data.ended || data.closed;
        this.#ended = true;
      }
      this.update();
    };

    opened() {
      addEventListener("message", this.#onMessage);
    }

    closed() {
      removeEventListener("message", this.#onMessage);
    }

    routeChanged(route) {
      this.#restart();
      super.routeChanged(route);
    }

    /** Gives the terminal its command, once. No address holds it, so Back, a reload or a link runs nothing. */
    takeCommand() {
      const command = this.#command;
      this.#command = "";
      return command;
    }

    #restart(command = "") {
      this.#command = command;
      this.#count++;
      this.#status = "";
      this.#ended = this.#connected = false;
      this.update();
    }

    /** Returns the running tasks, and the open one even if it has stopped. */
    #tasks(open) {
      return cluster
        .all("task")
        .filter((task) => (task.status?.state === "running" && mayChange(cluster.get("service", task.service_id) ?? {})) || task.id === open)
        .sort((a, b) => byName(nameOf(a), nameOf(b)));
    }

    render() {
      const open = this.route.parts[0] ?? "";
      const tasks = this.#tasks(open);
      const connecting = Boolean(open) && !this.#connected && !this.#ended;
      this.classList.toggle("connecting", connecting); // turns the keyboard shortcuts off
      const frame = `/terminal?${new URLSearchParams({ task: open })}`;
      return [
        h(
          "form",
          { class: "row bar", onsubmit: this.#run },
          h("h1", {}, "Shell"),
          h(
            "label",
            { class: "container-select" },
            h("span", { class: "visually-hidden" }, "Container"),
            h(
              "select",
              { name: "task", value: open, onchange: (event) => go(`/shell/${event.target.value}`) },
              h("option", { value: "", key: "" }, tasks.length ? "Choose a container …" : "No running containers"),
              tasks.map((task) => h("option", { value: task.id, key: task.id }, `${nameOf(task)} on ${hostOf(task.node_id)}`)),
            ),
          ),
          h("label", { class: "grow" }, h("span", { class: "visually-hidden" }, "Command"), h("input", { name: "command", class: "mono", placeholder: "bash or sh", spellcheck: "false", autocomplete: "off" })),
          h("button", { class: "button", disabled: !open }, this.#ended ? "Reconnect" : "Run"),
        ),
        open
          ? h("iframe", { key: `${frame} ${this.#count}`, src: frame, title: "Terminal. Press Shift+Escape to leave it." })
          : h("p", { class: "none muted" }, "Choose a running container on any node to open a shell in it."),
        h("p", { class: "small muted", role: "status" }, this.#status ? withCode(this.#status) : (connecting ? "Connecting …" : open && "Shift+Esc leaves the terminal. Ctrl+C copies the selected text, and Ctrl+V pastes.")),
      ];
    }

    #run = (event) => {
      event.preventDefault();
      this.#restart(event.target.elements.command.value);
    };
  },
);
