// The loaded log lines: pages of history and the live stream, within a memory limit.

import { fetchJson, socket } from "./api.js";
import { fields, level, plain } from "./logtext.js";

const MAX_LINES = 50_000; // lines
const MAX_TEXT = 24_000_000; // characters
const DROPPED_LINES = 5_000; // lines dropped at once when the limit is reached
const KEPT_TEXT = MAX_TEXT * 0.8; // characters kept after the limit was reached
const FULL = 8_000; // the length of `rows` in a full batch, which means that more lines are waiting; see web/logs.py
const RETRY_DELAY = 1000; // milliseconds until a lost connection is retried
const SECOND = 1_000_000;

export class Line {
  #plain;
  #json;
  #level;

  constructor(task, time, err, text) {
    this.task = task; // {id, service, slot, node}
    this.time = time; // microseconds since 1970
    this.err = err; // whether it went to standard error
    this.text = text;
  }

  get plain() {
    return (this.#plain ??= plain(this.text));
  }

  get json() {
    if (this.#json === undefined) this.#json = fields(this.plain);
    return this.#json;
  }

  /** The line's index in LEVELS; -1 if it has no level. */
  get level() {
    return (this.#level ??= level(this.plain, this.json));
  }
}

/** Returns the RegExp for a search: plain text or /regex/, both case-insensitive. Null if it is empty or invalid. */
export function matcher(find) {
  const expression = /^\/(.+)\/$/.exec(find);
  try {
    return find ? new RegExp(expression ? expression[1] : find.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"), "i") : null;
  } catch {
    return null; // see searchError
  }
}

/** Returns why a search cannot be used, or null. */
export function searchError(find) {
  return find && !matcher(find) ? `${find} is not a valid regular expression, so the lines are not filtered.` : null;
}

/** Emits "change". `shown` has the lines that pass the filter; `lost` counts those dropped from its start. */
export class LogStream extends EventTarget {
  lines = [];
  shown = [];
  lost = 0;
  state = "loading"; // also "live"; "past": newer lines were dropped; "broken": see `reason`
  reason = "";
  warnings = [];
  loading = false;
  paused = false;
  reading = false; // the user is reading older lines, so they must not be dropped
  late = 0; // seconds of lag when lines arrive faster than they can be processed
  #sources;
  #at; // show only lines before this time; 0 for no limit
  #find = "";
  #matcher = null;
  #level = 0;
  #filterVersion = 0; // counts changes of the filter
  #before = null; // the cursor for the next page of history; null at the start of the logs
  #sparse = null; // {count, before}: the first `count` lines were loaded with a filter, so there are gaps between them
  #characters = 0;
  #socket = null;
  #unacknowledged = 0; // batches not yet acknowledged
  #timer = 0;
  #closed = false;

  /** `of` has names of services, tasks and stacks; [] means all. With `at` (seconds), only earlier lines are loaded. */
  constructor(of, { find = "", level = 0, at = 0 } = {}) {
    super();
    this.#sources = of;
    this.#at = at;
    this.#setFilter(find, level);
    this.#start(at);
  }

  close() {
    this.#closed = true;
    clearTimeout(this.#timer);
    this.#socket?.close();
  }

  /** Whether there is more history to load. */
  get more() {
    return this.#before !== null;
  }

  /** Whether the stream is held back, because it is paused or the buffer is full while the user reads. */
  get held() {
    return this.state === "live" && (this.paused || (this.reading && this.#full));
  }

  get #full() {
    return this.lines.length >= MAX_LINES || this.#characters >= MAX_TEXT;
  }

  /** The URL for downloading these logs. */
  get file() {
    return this.#address("/api/logs/file", { find: this.#plainSearch, until: this.#at });
  }

  get #plainSearch() {
    return this.#matcher && !this.#find.startsWith("/") ? this.#find : "";
  }

  #address(path, more) {
    const query = new URLSearchParams(this.#sources.map((each) => ["of", each]));
    for (const [name, value] of Object.entries(more)) if (value) query.set(name, value);
    return `${path}?${query}`;
  }

  // ---------------------------------------------------------------------------------- filter and pause

  /** Shows only lines that match `find` and have at least this level. */
  filter(find, level) {
    if (find === this.#find && level === this.#level) return;
    this.#setFilter(find, level);
    this.#filterVersion++;
    if (this.#sparse) {
      this.#before = this.#sparse.before;
      this.lines.splice(0, this.#sparse.count);
      this.#sparse = null;
    }
    this.shown = this.lines.filter((line) => this.#passes(line));
    this.lost = 0;
    this.#notify();
  }

  #setFilter(find, level) {
    this.#find = find;
    this.#matcher = matcher(find);
    this.#level = level;
  }

  #passes(line) {
    return (!this.#level || line.level >= this.#level) && (!this.#matcher || this.#matcher.test(line.plain));
  }

  /** Pauses or resumes the stream. No lines are lost: they wait on their nodes. */
  pause(paused) {
    this.paused = paused;
    this.taken(0);
    this.#notify();
  }

  // ---------------------------------------------------------------------------------- history

  async #start(at) {
    const found = await this.#fetchPage(at);
    if (!found) return;
    this.#before = found.before;
    this.#add(reader()(found));
    if (at) this.#setState("past");
    else this.#follow({ seconds: 10, tail: 10_000 });
  }

  /** Loads the next page of history. */
  async older() {
    if (this.loading || this.#before === null || this.#closed) return;
    const find = this.#plainSearch;
    const from = this.#before;
    const filters = this.#filterVersion;
    const found = await this.#fetchPage(from, find);
    if (!found) return;
    if (filters !== this.#filterVersion) return this.#notify(); // this page is for the previous filter: the list asks again
    this.#before = found.before;
    const lines = reader()(found);
    if (find) this.#sparse = { count: (this.#sparse?.count ?? 0) + lines.length, before: this.#sparse?.before ?? from };
    for (const line of lines) this.#characters += line.text.length;
    this.lines = lines.concat(this.lines);
    this.shown = lines.filter((line) => this.#passes(line)).concat(this.shown);
    if (this.#full) this.#dropNewest();
    this.#notify();
  }

  async #fetchPage(before, find = "") {
    this.loading = true;
    this.#notify();
    try {
      const found = await fetchJson("GET", this.#address("/api/logs", { before, find }));
      this.#warn(found.warnings);
      return this.#closed ? null : found;
    } catch (error) {
      if (this.#closed) return null;
      this.#setState("broken", error.message);
      if (!this.lines.length && (!error.status || error.status >= 500)) this.#timer = setTimeout(() => this.#start(before), RETRY_DELAY);
      return null;
    } finally {
      this.loading = false;
    }
  }

  #dropNewest() {
    let left = this.lines.length;
    for (let text = this.#characters; left > MAX_LINES - DROPPED_LINES || text > KEPT_TEXT; text -= this.lines[left].text.length) left--;
    const dropped = this.lines.splice(left);
    for (const line of dropped) this.#characters -= line.text.length;
    while (this.shown.length && dropped.length && this.shown.at(-1).time >= dropped[0].time) this.shown.pop();
    this.#socket?.close();
    this.#setState("past");
  }

  // ---------------------------------------------------------------------------------- live stream

  /** Starts the live stream a few seconds before the newest loaded line, and skips duplicates. */
  #follow({ seconds, tail }) {
    const newest = this.lines.at(-1)?.time ?? 0;
    const since = newest ? newest / SECOND - seconds : 0;
    const border = Math.floor((this.#before ?? 0) * SECOND); // older lines are loaded when the user scrolls up
    const known = new Map();
    for (let i = this.lines.length - 1; i >= 0 && this.lines[i].time >= (since - 1) * SECOND; i--) count(known, this.lines[i], 1);
    const read = reader();
    this.#unacknowledged = 0;
    this.#socket = socket(this.#address("/api/logs/follow", { since, tail }), {
      opened: () => this.#setState("live"),
      message: (message) => {
        this.#warn(message.warnings);
        const lines = read(message).filter((line) => line.time > border && !(known.size && count(known, line, -1)));
        if (lines.length && lines[0].time > newest + 60 * SECOND) known.clear(); // no more duplicates can arrive
        this.#add(lines);
        this.late = message.rows.length >= FULL && this.lines.length ? Date.now() / 1000 - this.lines.at(-1).time / SECOND : 0;
        this.taken(1);
        this.#notify();
      },
      closed: (reason) => {
        this.#setState("broken", reason || "The connection was lost.");
        this.#timer = setTimeout(() => this.#follow({ seconds: 5 }), RETRY_DELAY);
      },
    });
  }

  /** Acknowledges batches, which lets the server send more. */
  taken(batches) {
    this.#unacknowledged += batches;
    if (this.held) return;
    for (; this.#unacknowledged > 0; this.#unacknowledged--) this.#socket?.send("{}");
  }

  /** Inserts lines by time, because lines from different nodes arrive slightly out of order. */
  #add(incoming) {
    if (!incoming.length) return;
    for (const line of incoming) this.#characters += line.text.length;
    merge(this.lines, incoming);
    merge(this.shown, incoming.filter((line) => this.#passes(line)));
    if (this.#full && !this.reading) this.#dropOldest();
  }

  #dropOldest() {
    let dropCount = 0;
    for (let text = this.#characters; this.lines.length - dropCount > MAX_LINES - DROPPED_LINES || text > KEPT_TEXT; dropCount++) text -= this.lines[dropCount].text.length;
    while (dropCount < this.lines.length && this.lines[dropCount].time === this.lines[dropCount - 1].time) dropCount++;
    const dropped = this.lines.splice(0, dropCount);
    for (const line of dropped) this.#characters -= line.text.length;
    const left = this.lines[0]?.time ?? Infinity;
    let shown = 0;
    while (shown < this.shown.length && this.shown[shown].time < left) shown++;
    this.shown.splice(0, shown);
    this.lost += shown;
    this.#before = (dropped.at(-1).time + 0.8) / SECOND; // the server's times are finer than microseconds
    this.#sparse = null;
  }

  #warn(warnings) {
    for (const each of warnings) if (!this.warnings.includes(each)) this.warnings.push(each);
  }

  #setState(state, reason = "") {
    this.state = state;
    this.reason = reason;
    this.#notify();
  }

  #notify() {
    this.dispatchEvent(new Event("change"));
  }
}

/** Returns a decoder for one response or stream. Each task is sent once, and `rows` refer to it by index. */
function reader() {
  const table = [];
  return ({ tasks, rows }) => {
    for (const [id, service, slot, node] of tasks) table.push({ id, service, slot, node });
    const found = [];
    for (let at = 0; at < rows.length; at += 4) found.push(new Line(table[rows[at]], rows[at + 1], rows[at + 2], rows[at + 3]));
    return found;
  };
}

/** Adds `by` to a line's count in `known`. Returns whether the line was there before. */
function count(known, line, by) {
  const key = `${line.task.id} ${line.time} ${line.text}`;
  const before = known.get(key) ?? 0;
  if (before + by > 0) known.set(key, before + by);
  else known.delete(key);
  return before > 0;
}

/** Merges `lines` into `into`. Both are in time order, and most new lines belong at the end. */
export function merge(into, lines) {
  if (!lines.length) return;
  let from = into.length;
  while (from > 0 && into[from - 1].time > lines[0].time) from--;
  const later = into.splice(from);
  let next = 0;
  for (const line of lines) {
    while (next < later.length && later[next].time <= line.time) into.push(later[next++]);
    into.push(line);
  }
  while (next < later.length) into.push(later[next++]);
}
