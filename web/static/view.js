// The base class of views. A view renders from the store, and is redrawn when that changes.

import { render } from "./dom.js";
import { Observer } from "./store.js";

export class View extends HTMLElement {
  /** @type {{path: string, parts: string[], query: URLSearchParams}} */
  route = { path: "", parts: [], query: new URLSearchParams() };
  #observer = new Observer(() => render(this, this.render()));

  connectedCallback() {
    this.opened();
    this.draw();
  }

  disconnectedCallback() {
    this.#observer.stop();
    this.closed();
  }

  opened() {}

  closed() {}

  /** Called when the URL changes within this view. */
  routeChanged(route) {
    this.route = route;
    this.update();
  }

  /** Schedules a redraw, after the user has changed something that only this view knows. */
  update() {
    this.#observer.schedule();
  }

  draw() {
    if (this.isConnected) this.#observer.draw();
  }

  /** Returns the view's content, built with `h`. @returns {unknown} */
  render() {
    return [];
  }
}
