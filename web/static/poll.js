// Polls the server for data that is not in the event stream.

import { fetchJson } from "./api.js";

/** Keeps `value` equal to the response of a GET request, and redraws `view` after each. `every(value)` returns the milliseconds until the next request. */
export class Poll {
  value = [];
  /** Whether the first request has finished. */
  loaded = false;
  #timer = 0;
  #requests = 0;

  constructor(view, path, every) {
    Object.assign(this, { view, path, every });
  }

  stop() {
    clearTimeout(this.#timer);
    this.#requests++;
  }

  /** Sends a request now, and keeps polling until the view is closed. */
  async refresh() {
    clearTimeout(this.#timer);
    if (!this.view.isConnected) return;
    const request = ++this.#requests;
    const found = await fetchJson("GET", this.path).catch(() => this.value); // main.js reports a lost connection
    if (request !== this.#requests) return;
    Object.assign(this, { value: found, loaded: true });
    this.view.update();
    this.#timer = setTimeout(() => this.refresh(), this.every(found));
  }
}
