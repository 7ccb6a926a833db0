// The Logs view: the live and past logs of a task, service, stack or the whole cluster, in time order.

import { cluster, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { LogStream, searchError } from "./logstream.js";
import "./loglines.js";
import { go } from "./router.js";
import { View } from "./view.js";

const STACK = "com.docker.stack.namespace";

customElements.define(
  "view-logs",
  class extends View {
    watches = ["service"];
    #stream = null;
    #source = "";
    #timer = 0;
    #changed = () => {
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
      this.#stream?.close();
    }

    routeChanged(route) {
      this.route = route;
      this.#openStream();
      this.update();
    }

    /** Opens a stream for the source in the URL. If only the filter has changed, the current stream is kept. */
    #openStream() {
      const { query } = this.route;
      const source = JSON.stringify([this.#sources, query.get("at")]);
      if (source !== this.#source) {
        this.#source = source;
        this.#stream?.removeEventListener("change", this.#changed);
        this.#stream?.close();
        this.#stream = new LogStream(this.#sources, { ...this.#filter, at: Date.parse(query.get("at")) / 1000 || 0 });
        this.#stream.addEventListener("change", this.#changed);
      } else {
        this.#stream.filter(this.#filter.find, this.#filter.level);
      }
    }

    get #filter() {
      return { find: this.route.query.get("find") ?? "", level: Number(this.route.query.get("level") ?? 0) };
    }

    /** The sources: `?of=NAME`, or the equivalent `?service=`, `?task=` and `?stack=`. */
    get #sources() {
      return ["of", "service", "task", "stack"].flatMap((name) => this.route.query.getAll(name));
    }

    /** Changes query parameters of the current URL. */
    #setQuery(changes) {
      const query = new URLSearchParams(this.route.query);
      if ("of" in changes) for (const name of ["service", "task", "stack"]) query.delete(name);
      for (const [name, value] of Object.entries(changes)) {
        query.delete(name);
        for (const each of [value].flat()) if (each) query.append(name, each);
      }
      go(`/logs?${query}`, { replace: true });
    }

    get #lines() {
      return this.querySelector("log-lines");
    }

    render() {
      const stream = this.#stream;
      const { find, level } = this.#filter;
      const of = this.#sources;
      const singleTask = of.length === 1 && new Set(stream.shown.slice(-50).map((line) => line.task.id)).size === 1 && cluster.get("task", of[0]) !== undefined;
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
              { value: String(level), onchange: (event) => this.#setQuery({ level: event.target.value === "0" ? "" : event.target.value }) },
              [["0", "All levels"], ["1", "Info and above"], ["2", "Warnings and errors"], ["3", "Errors"]].map(([value, text]) => h("option", { value }, text)),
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
        searchError(find) && h("p", { class: "bad-text small", role: "alert", key: "search" }, searchError(find)),
        stream.warnings.length > 0 && h("ul", { class: "warnings" }, stream.warnings.slice(-3).map((each) => h("li", {}, each))),
        h(
          "div",
          { class: "pane" },
          h("log-lines", { own: true, data: { stream, find, singleTask }, onfollowed: this.#changed, onaround: this.#showSurrounding }),
          !stream.shown.length && h("p", { class: "none muted" }, this.#emptyText()),
          this.#lines && (!this.#lines.following || stream.state === "past") && stream.shown.length > 0 && h("button", { class: "button primary newest", onclick: this.#showNewest }, "Jump to the newest lines"),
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
      if (this.#stream.state !== "past") return this.#lines.end();
      this.#source = "";
      if (this.route.query.has("at")) this.#setQuery({ at: "" });
      else this.routeChanged(this.route);
    };

    #showSurrounding = (event) => {
      this.#setQuery({ find: "", level: "" });
      requestAnimationFrame(() => this.#lines.show(event.detail));
    };

    #emptyText() {
      const stream = this.#stream;
      if (stream.state === "broken") return stream.reason;
      if (stream.loading || stream.state === "loading") return "Loading …";
      if (stream.lines.length) return "No loaded line matches the filter.";
      return stream.warnings.length ? "The logs could not be fetched. See the warning above." : "There are no log lines yet.";
    }

    #state() {
      const stream = this.#stream;
      const count = `${stream.shown.length.toLocaleString()} lines`;
      const labels = {
        loading: "Loading …",
        live: stream.paused ? "Paused" : stream.held ? "Paused until you scroll to the end" : "Live",
        past: "Showing older lines only",
        broken: `${stream.reason} Retrying …`,
      };
      const late = stream.state === "live" && !stream.paused && stream.late > 3 && `${Math.round(stream.late)} s behind`;
      return [h("span", { class: `badge ${{ live: stream.held ? "busy" : "good", broken: "bad" }[stream.state] ?? ""}` }, labels[stream.state]), count, late && ` · ${late}`, stream.loading && " · loading older lines …"];
    }
  },
);
