// The loaded log lines: pages of history and the live stream, within a memory limit. The nodes do all searching.

import { fields, plain } from "./logtext.js";
import { read } from "./store.js";
import { openSocket, request } from "./transport.js";

const MAX_LINES = 50_000; // lines
const MAX_TEXT = 24_000_000; // characters
const DROPPED_LINES = 5_000; // lines dropped at once when the limit is reached
const KEPT_TEXT = MAX_TEXT * 0.8; // characters kept after the limit was reached
const FULL = 2_000; // the rows in a full batch, which means that more lines are waiting; see web/routes/logs.py
const RETRY_DELAY = 1000; // milliseconds until a lost connection is retried
const SECOND = 1_000_000;

class Line {
  #plain;
  #json;

  constructor(task, time, err, text, level, marks) {
    this.task = task; // {id, service, slot, node}
    this.time = time; // microseconds since 1970
    this.err = err; // whether it went to standard error
    this.text = text;
    this.level = level; // from 0 for debug to 3 for error; -1 if it has none
    this.marks = marks; // the [start, end] of each match in `plain`
  }

  get plain() {
    return (this.#plain ??= plain(this.text));
  }

  get json() {
    if (this.#json === undefined) this.#json = fields(this.plain);
    return this.#json;
  }
}

/** The answer to one query. Emits "change". */
export class LogStream extends EventTarget {
  lines = [];
  state = "loading"; // also "live"; "past": without the newest lines; "broken": see `reason`; "refused": likewise, but for good
  reason = "";
  failure = ""; // why the page that is being loaded has not arrived yet
  warnings = new Map(); // by the id of the node that is away, or else by their text
  outdated = false; // a node has returned, whose older lines are missing
  loading = false;
  paused = false;
  reading = false; // the user is reading older lines, so they must not be dropped
  late = 0; // seconds of lag when lines arrive faster than they can be processed
  #query;
  #before = null; // the cursor for the next page of history; null at the start of the logs
  #since = 0; // the time up to which a search is complete, even without a match
  #characters = 0;
  #socket = null;
  #unacknowledged = 0; // batches not yet acknowledged
  #away = new Set(); // the ids of nodes
  #warnedAt = 0;
  #closed = false;

  /** `of` names services, tasks and stacks, or none for all. The lines end at the time `at`, or lie `around` a time. */
  constructor(query) {
    super();
    this.#query = query; // {of, find, level, at, around}, with times in seconds
    this.#start();
  }

  close() {
    this.#closed = true;
    this.#socket?.close();
  }

  get searches() {
    return Boolean(this.#query.find || this.#query.level);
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
    return this.#address("/api/logs/file", { until: this.#query.at });
  }

  #address(path, more) {
    const { of, find, level } = this.#query;
    const query = new URLSearchParams(of.map((each) => ["of", each]));
    for (const [name, value] of Object.entries({ find, level, ...more })) if (value) query.set(name, value);
    return `${path}?${query}`;
  }

  /** Pauses or resumes the stream. No lines are lost: they wait on their nodes. */
  pause(paused) {
    this.paused = paused;
    this.taken(0);
    this.#notify();
  }

  // ---------------------------------------------------------------------------------- history

  async #start() {
    const { at, around } = this.#query;
    if (!(await this.#loadPage({ before: at, around }))) return;
    if (at || around) this.#setState("past");
    else this.#follow({ seconds: 10, tail: 10_000 });
  }

  /** Loads the next page of history, if there is one. */
  async older() {
    if (this.loading || this.#before === null || this.#closed) return;
    if ((await this.#loadPage({ before: this.#before })) && this.#full) this.#dropNewest();
  }

  /** Adds a page before the loaded lines, and returns whether it did. It tries until it arrives or is refused. */
  async #loadPage(position) {
    let page = null;
    this.loading = true;
    this.#notify();
    while (!page && !this.#closed) {
      try {
        page = await request("GET", this.#address("/api/logs", position));
      } catch (error) {
        if (error.status && error.status < 500) {
          this.close();
          this.#setState("refused", error.message);
          break;
        }
        this.failure = error.message;
        this.#notify();
        await sleep(RETRY_DELAY);
      }
    }
    this.loading = false;
    this.failure = "";
    if (!page || this.#closed) return false;
    const lines = reader()(page);
    for (const line of lines) this.#characters += line.text.length;
    this.lines = lines.concat(this.lines);
    this.#before = page.before;
    this.#since ||= page.since;
    this.#warn(page.warnings);
    this.#notify();
    return true;
  }

  #dropNewest() {
    let left = this.lines.length;
    for (let text = this.#characters; left > MAX_LINES - DROPPED_LINES || text > KEPT_TEXT; text -= this.lines[left].text.length) left--;
    for (const line of this.lines.splice(left)) this.#characters -= line.text.length;
    this.#socket?.close();
    this.#setState("past");
  }

  // ---------------------------------------------------------------------------------- live stream

  /** Starts the live stream a few seconds before the newest loaded line, and skips duplicates. */
  #follow({ seconds, tail }) {
    const newest = Math.max(this.lines.at(-1)?.time ?? 0, this.#since * SECOND);
    const since = newest ? newest / SECOND - seconds : 0;
    const border = Math.floor((this.#before ?? 0) * SECOND); // older lines are loaded when the user scrolls up
    const known = new Map();
    for (let i = this.lines.length - 1; i >= 0 && this.lines[i].time >= (since - 1) * SECOND; i--) count(known, this.lines[i], 1);
    const decode = reader();
    this.#unacknowledged = 0;
    this.#socket = openSocket(this.#address("/api/logs/follow", { since, tail }), {
      opened: () => this.#setState("live"),
      message: (message) => {
        this.#warn(message.warnings);
        const lines = decode(message).filter((line) => line.time > border && !(known.size && count(known, line, -1)));
        if (lines.length && lines[0].time > newest + 60 * SECOND) known.clear(); // no more duplicates can arrive
        this.#add(lines);
        this.late = message.rows.length >= FULL && this.lines.length ? Date.now() / 1000 - this.lines.at(-1).time / SECOND : 0;
        this.taken(1);
        this.#notify();
      },
      closed: async (reason) => {
        this.#setState("broken", reason || "The connection was lost.");
        await sleep(RETRY_DELAY);
        if (!this.#closed && this.state === "broken") this.#follow({ seconds: 5 });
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
    if (this.#full && !this.reading) this.#dropOldest();
  }

  #dropOldest() {
    let dropCount = 0;
    for (let text = this.#characters; this.lines.length - dropCount > MAX_LINES - DROPPED_LINES || text > KEPT_TEXT; dropCount++) text -= this.lines[dropCount].text.length;
    while (dropCount < this.lines.length && this.lines[dropCount].time === this.lines[dropCount - 1].time) dropCount++;
    const dropped = this.lines.splice(0, dropCount);
    for (const line of dropped) this.#characters -= line.text.length;
    this.#before = (dropped.at(-1).time + 0.8) / SECOND; // the server's times are finer than microseconds
  }

  // ---------------------------------------------------------------------------------- warnings and state

  #warn(warnings) {
    for (const [node, text] of warnings) {
      this.warnings.set(node || text, text);
      if (node) this.#away.add(node);
      this.#warnedAt = Date.now();
    }
  }

  /** Ends the warning about each node that answers again. Call it while drawing, so that the store keeps asking. */
  checkNodes() {
    // The answer must be newer than the warnings, so each warning gives another address.
    const answer = this.#away.size > 0 && read(this.#address("/api/logs/nodes-away", { after: this.#warnedAt })).value;
    for (const node of answer ? [...this.#away].filter((id) => !answer.nodes.includes(id)) : []) {
      this.#away.delete(node);
      this.warnings.delete(node);
      this.outdated = true;
      this.#notify();
    }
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

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Returns a decoder for one response or stream. Each task is sent once, and `rows` refer to it by index. */
function reader() {
  const table = [];
  return ({ tasks, rows }) => {
    for (const [id, service, slot, node] of tasks) table.push({ id, service, slot, node });
    return rows.map(([task, ...rest]) => new Line(table[task], ...rest));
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
function merge(into, lines) {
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
