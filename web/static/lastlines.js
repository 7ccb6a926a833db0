// <last-lines task="ID">: the last log lines of a task that has stopped.

import { fetchJson } from "./api.js";
import { h, render } from "./dom.js";
import { plain } from "./logtext.js";

const MAX_LINES = 5;

customElements.define(
  "last-lines",
  class extends HTMLElement {
    static observedAttributes = ["task"];

    async attributeChangedCallback(_name, _previous, task) {
      const { lines } = await fetchJson("GET", `/api/tasks/${task}/last-lines`).catch(() => ({ lines: [] }));
      if (task !== this.getAttribute("task")) return;
      render(this, lines.length > 0 && [h("p", { class: "small muted" }, "Last log lines"), h("pre", {}, lines.slice(-MAX_LINES).map(plain).join("\n"))]);
    }
  },
);
