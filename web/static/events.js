// The Events view: past and live events, the newest first.

import { cluster, nameOf } from "./cluster.js";
import { cached, h, withCode } from "./dom.js";
import { linkTo, plural } from "./parts.js";
import { go } from "./router.js";
import { follow } from "./store.js";
import { rangeSelector } from "./usage_charts.js";
import { View } from "./view.js";

const MAX_EVENTS = 20_000; // events that are kept
const STEP = 200; // rows shown initially, and added by each click
const CRASH_WINDOW = 60; // seconds: a task that fails this soon after its start gets one row for both
const KINDS = { service: "Services", task: "Tasks", container: "Container access", image: "Images", node: "Nodes", network: "Networks", volume: "Volumes", secret: "Secrets", config: "Configs", user: "Users", variables: "Variables", git: "Repositories", channel: "Notification channels" };
const TIME = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat(undefined, { weekday: "long", day: "numeric", month: "long" });

customElements.define(
  "view-events",
  class extends View {
    #rows = STEP;
    #hours = 168;
    #searchTimer = 0;

    /** A copy of the URL's query. */
    get #query() {
      return new URLSearchParams(this.route.query);
    }

    #setQuery(changes) {
      const query = this.#query;
      for (const [name, value] of Object.entries(changes)) {
        query.delete(name);
        if (value) query.set(name, value);
      }
      this.#rows = STEP;
      go(`/events?${query}`, { replace: true });
    }

    #setRange(hours) {
      this.#hours = hours;
      this.update();
    }

    #filtered(events) {
      const query = this.#query;
      const [kind, find, of] = [query.get("kind"), (query.get("find") ?? "").toLowerCase(), query.get("of")];
      const [problemsOnly, byUsers] = [query.has("problems"), query.has("users")];
      const named = of && (cluster.named("service", of) ?? cluster.named("node", of))?.id;
      const found = [];
      const rowOfTask = new Map(); // the oldest row so far
      let more = false;
      for (let i = events.length - 1; i >= 0; i--) {
        const event = events[i];
        if (kind && event.kind !== kind) continue;
        if (problemsOnly && event.tone !== "bad") continue;
        if (byUsers && !event.by) continue;
        if (of && ![event.id, event.name, ...event.about].some((each) => each && (each === of || each === named))) continue;
        if (find && !`${event.name} ${event.said} ${event.by}`.toLowerCase().includes(find)) continue;
        const later = rowOfTask.get(event.id);
        if (later && leadsTo(event, later.event)) later.steps.unshift(event);
        else if (found.length === this.#rows) more = true;
        else {
          found.push({ event, steps: [] });
          if (event.kind === "task") rowOfTask.set(event.id, found.at(-1));
        }
      }
      return { found, more };
    }

    render() {
      const query = this.#query;
      const { value: all, error } = follow(`/api/events?hours=${this.#hours}`, (known = [], { events }) => trimmed(known.concat(events)));
      const { found, more } = this.#filtered(all ?? []);
      const days = new Map();
      for (const entry of found) {
        const day = DAY.format(entry.event.time * 1000);
        if (!days.has(day)) days.set(day, []);
        days.get(day).push(entry);
      }
      const choice = (name, text) =>
        h("button", { class: "button", "aria-pressed": String(query.has(name)), onclick: () => this.#setQuery({ [name]: query.has(name) ? "" : "1" }) }, text);
      return h(
        "div",
        { class: "stack" },
        h(
          "div",
          { class: "row" },
          h("h1", {}, "Events"),
          h("label", { class: "grow search-field" }, h("span", { class: "visually-hidden" }, "Search the events"), h("input", { type: "search", placeholder: "Search", value: query.get("find") ?? "", oninput: this.#onSearchInput })),
          h(
            "label",
            {},
            h("span", { class: "visually-hidden" }, "Type"),
            h("select", { value: query.get("kind") ?? "", onchange: (event) => this.#setQuery({ kind: event.target.value }) }, h("option", { value: "" }, "All types"), Object.entries(KINDS).map(([value, text]) => h("option", { value }, text))),
          ),
          rangeSelector(this.#hours, (hours) => this.#setRange(hours)),
          choice("problems", "Problems"),
          choice("users", "By users"),
        ),
        query.get("of") && h("p", {}, "Events of ", h("strong", {}, query.get("of")), " ", h("button", { class: "button quiet", onclick: () => this.#setQuery({ of: "" }) }, "Show all")),
        error && h("p", { class: "muted", role: "status" }, withCode(`${error} Retrying …`)),
        [...days].map(([day, events]) => h("section", { key: day, class: "day" }, h("h2", {}, day), h("ol", {}, events.map(row)))),
        !found.length && h("p", { class: "muted" }, all ? "No event matches the filter." : "Waiting for events …"),
        more && h("button", { class: "button", onclick: () => ((this.#rows += STEP), this.update()) }, "Show older events"),
      );
    }

    #onSearchInput = (event) => {
      clearTimeout(this.#searchTimer);
      const find = event.target.value;
      this.#searchTimer = setTimeout(() => this.#setQuery({ find }), 150);
    };
  },
);

/** Drops the oldest events beyond the limit. Problems and users' actions are dropped last. */
function trimmed(events) {
  let excess = events.length - MAX_EVENTS;
  return events.filter((event) => event.by || event.tone === "bad" || excess-- <= 0).slice(-MAX_EVENTS);
}

/** Returns whether a task's event is only a step towards a later one, and so belongs in that one's row. */
function leadsTo(event, later) {
  if (event.tone === "bad" || event.by) return false;
  return event.tone === "idle" || (later.tone === "bad" && later.time - event.time < CRASH_WINDOW);
}

const keys = new WeakMap();
let count = 0;

function row({ event, steps }) {
  if (!keys.has(event)) keys.set(event, ++count);
  return cached(keys.get(event), [event, steps.length], () =>
    h(
      "li",
      { class: event.tone },
      h("time", { datetime: new Date(event.time * 1000).toISOString() }, TIME.format(event.time * 1000)),
      h(
        "div",
        { class: "description" },
        h("span", {}, h("span", { class: "muted" }, `${event.kind} `), link(event), withCode(` ${event.said}`), event.by && h("span", { class: "by" }, ` by ${event.by}`), event.log && [" ", h("a", { href: `/logs?task=${event.id}` }, "Show log")]),
        steps.length > 0 && h("details", { class: "muted" }, h("summary", {}, plural(steps.length, "earlier step")), steps.map((step) => h("p", {}, `${TIME.format(step.time * 1000)} ${step.said}`))),
      ),
    ),
  );
}

function link(event) {
  const object = cluster.get(event.kind, event.id);
  return object && linkTo[event.kind] ? h("a", { href: linkTo[event.kind](object) }, nameOf(object)) : h("strong", {}, event.name || event.id.slice(0, 12));
}
