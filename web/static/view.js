// The base class of views. A view redraws, at most once per frame, when data that it watches changes.

import { cluster } from "./cluster.js";
import { render } from "./dom.js";

export class View extends HTMLElement {
  /** The kinds of objects that trigger a redraw. "status", "usage" and "connection" count as kinds. */
  watches = [];
  route = { path: "", parts: [], query: new URLSearchParams() };
  /** Whether it shows relative times, and must redraw periodically. */
  ticks = false;
  #clock = 0;
  #frame = 0;
  #changed = (event) => {
    if (this.watches.some((kind) => event.detail.kinds.has(kind))) this.update();
  };

  connectedCallback() {
    cluster.addEventListener("change", this.#changed);
    if (this.ticks) this.#clock = setInterval(() => this.update(), 10000);
    this.opened?.();
    this.draw();
  }

  disconnectedCallback() {
    cluster.removeEventListener("change", this.#changed);
    clearInterval(this.#clock);
    cancelAnimationFrame(this.#frame);
    this.#frame = 0;
    this.closed?.();
  }

  /** Called when the URL changes within this view. */
  routeChanged(route) {
    this.route = route;
    this.update();
  }

  /** Schedules a redraw. */
  update() {
    this.#frame ||= requestAnimationFrame(() => {
      this.#frame = 0;
      this.draw();
    });
  }

  draw() {
    if (this.isConnected) render(this, this.render());
  }

  /** Returns the view's content, built with `h`. @returns {unknown[]} */
  render() {
    return [];
  }
}
