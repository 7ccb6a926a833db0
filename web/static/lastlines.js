// <last-lines task="ID">: the last log lines of a task that has stopped.

import { h, render } from "./dom.js";
import { plain } from "./logtext.js";
import { Observer, read } from "./store.js";

const MAX_LINES = 5;

customElements.define(
  "last-lines",
  class extends HTMLElement {
    static observedAttributes = ["task"];
    #observer = new Observer(() => {
      const lines = read(`/api/tasks/${this.getAttribute("task")}/last-lines`).value?.lines ?? [];
      render(this, lines.length > 0 && [h("p", { class: "small muted" }, "Last log lines"), h("pre", {}, lines.slice(-MAX_LINES).map(plain).join("\n"))]);
    });

    connectedCallback() {
      this.#observer.draw();
    }

    disconnectedCallback() {
      this.#observer.stop();
    }

    attributeChangedCallback() {
      this.#observer.schedule();
    }
  },
);
