// <node-upgrade node="ID">: the current step of a node's upgrade, or why its last upgrade failed.

import { fetchJson } from "./api.js";
import { h, render } from "./dom.js";
import { icon } from "./icons.js";
import { elapsed } from "./parts.js";

const POLL = 5000; // milliseconds
const RUNNING = { installing: "Upgrading: installing the new version", trying: "Upgrading: checking that the node is healthy" };
const FAILED = { "taken back": "The last upgrade failed and was rolled back", failed: "The last upgrade failed" };

customElements.define(
  "node-upgrade",
  class extends HTMLElement {
    #timer = 0;

    async connectedCallback() {
      // The agent does not answer while it restarts: keep showing the last step.
      const found = await fetchJson("GET", `/api/nodes/${this.getAttribute("node")}/upgrade`).catch(() => null);
      if (!this.isConnected) return;
      if (found) render(this, view(found));
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.connectedCallback(), POLL);
    }

    disconnectedCallback() {
      clearTimeout(this.#timer);
    }
  },
);

function view({ phase, text, since }) {
  if (phase in RUNNING) return h("div", { class: "problem minor" }, icon("restart"), h("strong", { class: "grow" }, RUNNING[phase]), since && elapsed(since));
  return phase in FAILED && h("div", { class: "problem minor" }, icon("warn"), h("p", { class: "grow break" }, h("strong", {}, `${FAILED[phase]}. `), text));
}
