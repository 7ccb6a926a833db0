// The store's copy of the cluster's objects by kind and id, and their status.

import { clusterChanged } from "./store.js";
import { NO_SERVER, openSocket } from "./transport.js";

const RETRY_DELAY = 1000; // milliseconds until a lost connection is tried again
const GRACE = 2500; // milliseconds for which a connection may be lost, as in a change of the leader

class State {
  synced = false;
  lost = ""; // why the server or the managers have been unreachable for longer than the grace period
  skew = 0; // seconds that the server's clock is ahead of this one
  #kinds = new Map();
  #tasks = { service_id: new Map(), node_id: new Map() };
  #statuses = new Map();
  #versions = new Map();
  #trouble = ""; // why they are unreachable now
  #grace = 0;

  /** Whether the objects are current. Without that, the page gives no verdict. */
  get live() {
    return this.synced && !this.lost;
  }

  /** Returns all objects of a kind, sorted by name. */
  all(kind) {
    const versioned = this.#versions.get(`all ${kind}`);
    const version = this.version(kind);
    if (versioned?.version === version) return versioned.found;
    const names = new Map(this.every(kind).map((each) => [each, nameOf(each)]));
    const found = [...names.keys()].sort((a, b) => byName(names.get(a), names.get(b)) || byName(a.id, b.id));
    this.#versions.set(`all ${kind}`, { version, found });
    return found;
  }

  /** Returns all objects of a kind unsorted, which is faster for thousands. */
  every(kind) {
    return [...(this.#kinds.get(kind)?.values() ?? [])];
  }

  get(kind, id) {
    return this.#kinds.get(kind)?.get(id);
  }

  /** Finds an object by name, or else by id. */
  named(kind, name) {
    return this.all(kind).find((each) => nameOf(each) === name) ?? this.get(kind, name);
  }

  tasksOf(service) {
    return [...(this.#tasks.service_id.get(service)?.values() ?? [])];
  }

  tasksOn(node) {
    return [...(this.#tasks.node_id.get(node)?.values() ?? [])];
  }

  /** Returns `{summary, progress, problem, notice}` of a service, node or volume; see web/views/watch.py. */
  status(kind, id) {
    const status = this.#statuses.get(`${kind}/${id}`) ?? {};
    return this.live ? status : { ...status, problem: undefined, notice: undefined };
  }

  /** Returns all problems as `{kind, id, ...problem}`, nodes first. */
  problems() {
    const found = [];
    for (const [ref, status] of this.live ? this.#statuses : []) {
      if (!status.problem) continue;
      const [kind, id] = ref.split("/");
      if (this.get(kind, id)) found.push({ kind, id, ...status.problem });
    }
    return found.sort((a, b) => byName(a.kind, b.kind) || byName(nameOf(this.get(a.kind, a.id)), nameOf(this.get(b.kind, b.id))));
  }

  /** Returns a counter that changes with each change to a kind, to `tasks on NODE` or to `tasks of SERVICE`. */
  version(of) {
    return this.#versions.get(of) ?? 0;
  }

  /** Seconds since 1970, by the managers' clock. */
  now() {
    return Date.now() / 1000 + this.skew;
  }

  start() {
    openSocket("/api/state", {
      message: (message) => this.#handleMessage(message),
      closed: (reason) => {
        this.#setTrouble(reason || NO_SERVER);
        clusterChanged(); // so that the session is read again: it may have ended
        setTimeout(() => this.start(), RETRY_DELAY);
      },
    });
  }

  #setTrouble(text) {
    if (!text) clearTimeout(this.#grace);
    else if (!this.#trouble) this.#grace = setTimeout(() => ((this.lost = this.#trouble), clusterChanged()), GRACE);
    this.#trouble = text;
    this.lost &&= text;
  }

  #handleMessage(message) {
    const kinds = new Set();
    this.skew = message.now - Date.now() / 1000;
    if (message.lost !== undefined || message.snapshot) this.#setTrouble(message.lost ?? "");
    if (message.snapshot) {
      for (const kind of this.#kinds.keys()) kinds.add(kind);
      this.#kinds.clear();
      this.#statuses.clear();
      for (const index of Object.values(this.#tasks)) {
        for (const id of index.keys()) this.#touch(index === this.#tasks.node_id ? `tasks on ${id}` : `tasks of ${id}`);
        index.clear();
      }
      this.synced = true;
    }
    for (const [kind, found] of Object.entries(message.put ?? {})) {
      kinds.add(kind);
      if (!this.#kinds.has(kind)) this.#kinds.set(kind, new Map());
      for (const each of found) this.#put(kind, each);
    }
    for (const [kind, ids] of Object.entries(message.gone ?? {})) {
      kinds.add(kind);
      for (const id of ids) this.#drop(kind, id);
    }
    for (const [ref, status] of Object.entries(message.status ?? {})) {
      if (status) this.#statuses.set(ref, parseStatus(status));
      else this.#statuses.delete(ref);
    }
    for (const kind of kinds) this.#touch(kind);
    clusterChanged();
  }

  #put(kind, object) {
    if (kind === "task") {
      this.#unindex(object.id);
      for (const by of ["service_id", "node_id"]) {
        const index = this.#tasks[by];
        const owner = object[by] ?? "";
        if (!index.has(owner)) index.set(owner, new Map());
        index.get(owner).set(object.id, object);
      }
      this.#touchTasks(object);
    }
    this.#kinds.get(kind).set(object.id, object);
  }

  #drop(kind, id) {
    if (kind === "task") this.#unindex(id);
    this.#kinds.get(kind)?.delete(id);
    this.#statuses.delete(`${kind}/${id}`);
  }

  #unindex(id) {
    const before = this.get("task", id);
    if (!before) return;
    for (const by of ["service_id", "node_id"]) this.#tasks[by].get(before[by] ?? "")?.delete(id);
    this.#touchTasks(before);
  }

  #touchTasks(task) {
    this.#touch(`tasks on ${task.node_id ?? ""}`);
    this.#touch(`tasks of ${task.service_id ?? ""}`);
  }

  #touch(name) {
    this.#versions.set(name, this.version(name) + 1);
  }
}

/** Converts a status from its wire format (see web/views/watch.py). */
function parseStatus({ trouble, ...status }) {
  if (!trouble) return status;
  const { todo: advice, going: minor, log_of: logTask, ...rest } = trouble;
  return { ...status, problem: { ...rest, advice, minor, logTask } };
}

/** Compares names in natural order: node2 before node10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** Returns an object's display name: the host name of a node, the service and slot of a task. */
export function nameOf(object) {
  if (!object) return "";
  if (object.service_id !== undefined || object.service_name !== undefined) {
    const node = object.slot ? "" : hostOf(object.node_id);
    return `${object.service_name ?? ""}.${object.slot ?? node}`;
  }
  return object.spec?.name || object.description?.hostname || object.id;
}

export function hostOf(node) {
  const found = cluster.get("node", node);
  return found ? nameOf(found) : (node ?? "").slice(0, 12);
}

export const cluster = new State();
