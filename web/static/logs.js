// The Logs view: the live and past logs of a task, service, stack or the whole cluster, in time order.

import { cluster, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { LogStream } from "./logstream.js";
import "./loglines.js";
import { plural } from "./parts.js";
import { go } from "./router.js";
import { View } from "./view.js";

const STACK = "com.docker.stack.namespace";

customElements.define(
  "view-logs",
  class extends View {
    #stream = null;
    #match = null; // the line whose surroundings were asked for
    #timer = 0;
    #changed = () => {
      const { outdated, reading, paused } = this.#stream;
      if (outdated && !reading && !paused) this.#openStream();
      this.#timer ||= setTimeout(() => {
        this.#timer = 0;
        this.update();
      }, 150);
    };

    opened() {
      this.#openStream();
    }

    closed() {
      clearTimeout(this.#timer);
      clearTimeout(this.#searchTimer);
      this.#stream?.removeEventListener("change", this.#changed);
      this.#stream?.close();
    }

    routeChanged(route) {
      this.route = route;
      this.#openStream();
      this.update();
    }

    /** Opens a stream for the query in the URL. */
    #openStream() {
      const { query } = this.route;
      this.#stream?.removeEventListener("change", this.#changed);
      this.#stream?.close();
      this.#stream = new LogStream({ of: this.#sources, ...this.#filter, at: Date.parse(query.get("at")) / 1000 || 0, around: query.get("around") / 1e6 });
      this.#stream.addEventListener("change", this.#changed);
    }

    get #filter() {
      return { find: this.route.query.get("find") ?? "", level: this.route.query.get("level") ?? "" };
    }

    /** The line to show in the middle, if any. The URL has only its time, in microseconds. */
    get #around() {
      const time = Number(this.route.query.get("around"));
      return time === this.#match?.time ? this.#match : time && { time };
    }

    /** The sources: `?of=NAME`, or the equivalent `?service=`, `?task=` and `?stack=`. */
    get #sources() {
      return ["of", "service", "task", "stack"].flatMap((name) => this.route.query.getAll(name));
    }

    /** Changes query parameters of the current URL. */
    #setQuery(changes, { replace = true } = {}) {
      const query = new URLSearchParams(this.route.query);
      if ("of" in changes) for (const name of ["service", "task", "stack"]) query.delete(name);
      for (const [name, value] of Object.entries({ around: "", ...changes })) {
        query.delete(name);
        for (const each of [value].flat()) if (each) query.append(name, each);
      }
      go(`/logs?${query}`, { replace });
    }

    get #lines() {
      return this.querySelector("log-lines");
    }

    render() {
      const stream = this.#stream;
      const { find, level } = this.#filter;
      const of = this.#sources;
      stream.checkNodes();
      const warnings = [...stream.warnings.values(), ...(stream.outdated ? ["A node has returned. Jump to the newest lines to include its logs."] : [])];
      const singleTask = of.length === 1 && new Set(stream.lines.slice(-50).map((line) => line.task.id)).size === 1 && cluster.get("task", of[0]) !== undefined;
      return [
        h(
          "div",
          { class: "row bar" },
          h("h1", {}, "Logs"),
          h("label", { class: "source" }, h("span", { class: "visually-hidden" }, "Source"), this.#sourceSelect(of)),
          h(
            "label",
            { class: "grow search-field" },
            h("span", { class: "visually-hidden" }, "Search the logs"),
            h("input", { type: "search", placeholder: "Search: text or /regex/", value: find, spellcheck: "false", oninput: this.#onSearchInput }),
          ),
          h(
            "label",
            {},
            h("span", { class: "visually-hidden" }, "Level"),
            h(
              "select",
              { value: level, onchange: (event) => this.#setQuery({ level: event.target.value }) },
              [["", "All levels"], ["info", "Info and above"], ["warning", "Warnings and errors"], ["error", "Errors"]].map(([value, text]) => h("option", { value }, text)),
            ),
          ),
          h(
            "label",
            { class: "at" },
            h("span", { class: "visually-hidden" }, "Show lines before this time"),
            h("input", { type: "datetime-local", step: 1, value: this.route.query.get("at") ?? "", onchange: (event) => this.#setQuery({ at: event.target.value }) }),
          ),
          h("button", { class: "button", "aria-pressed": String(stream.paused), disabled: stream.state !== "live", onclick: () => stream.pause(!stream.paused) }, stream.paused ? "Resume" : "Pause"),
          h("a", { class: "button", href: stream.file, download: "" }, "Download"),
        ),
        warnings.length > 0 && h("ul", { class: "warnings" }, warnings.slice(-3).map((each) => h("li", {}, withCode(each)))),
        h(
          "div",
          { class: "pane" },
          h("log-lines", { own: true, data: { stream, around: this.#around, singleTask }, onfollowed: this.#changed, onaround: this.#showSurrounding }),
          !stream.lines.length && h("p", { class: "none muted", role: stream.state === "refused" ? "alert" : undefined }, withCode(this.#emptyText())),
          this.#lines && (!this.#lines.following || stream.state === "past" || stream.outdated) && stream.lines.length > 0 && h("button", { class: "button primary newest", onclick: this.#showNewest }, "Jump to the newest lines"),
        ),
        h("p", { class: "row state small muted", role: "status" }, this.#state()),
      ];
    }

    #sourceSelect(of) {
      const services = cluster.all("service");
      const stacks = [...new Set(services.map((each) => each.spec.labels?.[STACK]).filter(Boolean))].sort();
      const names = new Set([...stacks, ...services.map(nameOf)]);
      const named = (name) => {
        const task = cluster.get("task", name);
        return task ? nameOf(task) : name;
      };
      const option = (name) => h("option", { value: name, key: name }, name);
      const chosen = of.length === 1 ? of[0] : of.join("\n");
      return h(
        "select",
        { value: chosen, onchange: (event) => this.#setQuery({ of: event.target.value.split("\n"), at: "" }) },
        h("option", { value: "" }, "All services"),
        chosen && !names.has(chosen) && h("option", { value: chosen, key: "chosen" }, of.map(named).join(", ")),
        stacks.length > 0 && h("optgroup", { label: "Stacks", key: "stacks" }, stacks.map(option)),
        h("optgroup", { label: "Services", key: "services" }, services.map((each) => option(nameOf(each)))),
      );
    }

    #searchTimer = 0;
    #onSearchInput = (event) => {
      clearTimeout(this.#searchTimer);
      const find = event.target.value;
      this.#searchTimer = setTimeout(() => this.#setQuery({ find }), 150);
    };

    #showNewest = () => {
      if (this.#stream.state !== "past" && !this.#stream.outdated) this.#lines.end();
      else if (this.route.query.has("at") || this.route.query.has("around")) this.#setQuery({ at: "" });
      else this.routeChanged(this.route);
    };

    #showSurrounding = ({ detail: line }) => {
      this.#match = line;
      this.#setQuery({ find: "", level: "", at: "", around: line.time }, { replace: false });
    };

    #emptyText() {
      const { reason, failure, state, warnings, searches } = this.#stream;
      if (reason || failure) return reason || failure;
      if (state === "loading") return searches ? "Searching …" : "Loading …";
      if (warnings.size) return searches ? "No line matches, but some are missing. See the warning above." : "The logs could not be fetched. See the warning above.";
      return searches ? "No line matches." : "There are no log lines yet.";
    }

    #state() {
      const stream = this.#stream;
      const state = stream.failure ? "broken" : stream.state;
      const labels = {
        loading: "Loading …",
        live: stream.paused ? "Paused" : stream.held ? "Paused until you scroll to the end" : "Live",
        past: "Showing older lines only",
        broken: `${stream.failure || stream.reason} Retrying …`,
        refused: stream.lines.length ? stream.reason : "Stopped",
      };
      const late = stream.state === "live" && !stream.paused && stream.late > 3 && `${Math.round(stream.late)} s behind`;
      return [h("span", { class: `badge ${{ live: stream.held ? "busy" : "good", broken: "bad", refused: "bad" }[state] ?? ""}` }, withCode(labels[state])), plural(stream.lines.length, "line"), late && ` · ${late}`, stream.loading && stream.state !== "loading" && " · loading older lines …"];
    }
  },
);
