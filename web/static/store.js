// The store: everything that the page knows from the server, and the one rule that keeps it current.
//
// Code that draws calls `read` or `follow`, and is drawn again after every change. The store keeps a source current while
// something on the page draws from it, and then forgets it. cluster.js indexes the part that every view needs.

import { openSocket, request } from "./transport.js";

const TICK = 250; // all in milliseconds
const CLOCK = 10_000; // between redraws of relative times
const AFTER_CHANGE = 500;
const WHEN_QUIET = 2000;
const AT_MOST = 20_000;
/** A slow answer is costly for a node, so the pause after it is this many times as long as the request. */
const PAUSE_FACTOR = 10;
const RECONNECT = 1000;

/** @type {Map<string, Resource | Stream>} */
const sources = new Map();
/** @type {Set<Observer>} */
const observers = new Set();
/** @type {Observer | null} */
let drawing = null;
let clusterChangedAt = 0;
let wroteAt = 0;

/** Calls `draw` again, at most once per frame, whenever the store changes. */
export class Observer {
  /** The sources that its last drawing used. */
  paths = new Set();
  #draw;
  #frame = 0;

  constructor(draw) {
    this.#draw = draw;
  }

  draw = () => {
    const outer = drawing;
    observers.add(this);
    this.paths.clear();
    drawing = this;
    try {
      this.#draw();
    } finally {
      drawing = outer;
    }
  };

  schedule() {
    this.#frame ||= requestAnimationFrame(() => {
      this.#frame = 0;
      if (observers.has(this)) this.draw();
    });
  }

  stop() {
    observers.delete(this);
  }
}

/** Redraws the page. */
export function changed() {
  for (const observer of observers) observer.schedule();
}

/** Notes a change of the cluster's objects, which may have changed any answer. */
export function clusterChanged() {
  clusterChangedAt = performance.now();
  changed();
}

/** Reads everything again, because this page has changed something. */
export function wrote() {
  wroteAt = performance.now();
  keepCurrent();
}

/** The answer to a GET request. `value` is undefined before the first, and `error` is "" unless the latest failed. */
class Resource {
  /** @type {any} */
  value;
  /** The answer before `value`. @type {any} */
  previous;
  error = "";
  #path;
  #askedAt = -Infinity;
  #answeredAt = 0;

  constructor(path) {
    this.#path = path;
  }

  get #isDue() {
    if (this.#answeredAt < this.#askedAt) return false;
    if (this.#askedAt < wroteAt) return true;
    const least = this.#askedAt < clusterChangedAt ? AFTER_CHANGE : WHEN_QUIET;
    const pause = this.error ? 0 : Math.min(AT_MOST, PAUSE_FACTOR * (this.#answeredAt - this.#askedAt));
    return performance.now() - this.#answeredAt >= Math.max(least, pause);
  }

  async keepCurrent() {
    if (!this.#isDue) return;
    const before = JSON.stringify([this.value, this.error]);
    this.#askedAt = performance.now();
    this.#answeredAt = 0;
    try {
      const value = await request("GET", this.#path);
      [this.previous, this.value, this.error] = [this.value, value, ""];
    } catch (error) {
      const { message, status } = Object(error);
      this.error = message;
      // A server that cannot answer has not said that the last answer is wrong.
      if (status >= 400 && status < 500) this.value = undefined;
    }
    this.#answeredAt = performance.now();
    if (JSON.stringify([this.value, this.error]) !== before) changed();
  }

  close() {}
}

/** The messages of a WebSocket, folded into `value`. `error` is "" while it is connected. */
class Stream {
  /** @type {any} */
  value;
  error = "";
  #path;
  #fold;
  /** @type {ReturnType<typeof openSocket> | null} */
  #socket = null;
  #closedAt = -Infinity;

  constructor(path, fold) {
    this.#path = path;
    this.#fold = fold;
  }

  keepCurrent() {
    if (this.#socket || performance.now() - this.#closedAt < RECONNECT) return;
    let folded; // each connection starts with the whole state
    this.#socket = openSocket(this.#path, {
      message: (message) => {
        folded = this.#fold(folded, message);
        [this.value, this.error] = [folded, ""];
        changed();
      },
      closed: (reason) => {
        [this.#socket, this.#closedAt, this.error] = [null, performance.now(), reason || "The connection was lost."];
        changed();
      },
    });
  }

  close() {
    this.#socket?.close();
  }
}

/** @template {Resource | Stream} T @param {string} path @param {() => T} create @returns {T} */
function use(path, create) {
  drawing?.paths.add(path);
  if (!sources.has(path)) {
    const source = create();
    sources.set(path, source);
    source.keepCurrent();
  }
  return /** @type {T} */ (sources.get(path));
}

/** Returns `{value, error}` for a GET request. Call it each time you draw, and keep nothing. */
export const read = (path) => use(path, () => new Resource(path));

/** Like `read`, for a WebSocket. `fold(value, message)` returns the next value, and gets undefined for the first. */
export const follow = (path, fold) => use(path, () => new Stream(path, fold));

function keepCurrent() {
  const used = new Set([...observers].flatMap((observer) => [...observer.paths]));
  for (const [path, source] of sources) {
    if (!used.has(path)) {
      source.close();
      sources.delete(path);
    } else if (!document.hidden) {
      source.keepCurrent();
    }
  }
}

setInterval(keepCurrent, TICK);
setInterval(changed, CLOCK);
