// The lines that a person has before them: the past in pieces, what comes, and never more than a browser can hold.

import { ask, socket } from "./api.js";
import { fields, level, plain } from "./logtext.js";

const MOST = 50_000; // lines
const MOST_TEXT = 24_000_000; // characters
const AT_ONCE = 5_000; // lines that go together when there are too many
const ROOMY = MOST_TEXT * 0.8; // characters that are left when there were too many
const FULL = 8_000; // what a batch has in its rows when more were waiting: see web/logs.py
const AGAIN = 1000; // milliseconds until a lost stream is taken up again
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

  /** Its place in LEVELS; -1 where it does not say. */
  get level() {
    return (this.#level ??= level(this.plain, this.json));
  }
}

/** What makes a line one that is looked for: text in any case, or an expression between slashes. Null for nothing. */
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

/** Tells of a "change". The lines that pass the filter are `shown`; `lost` counts those that went at their front. */
export class LogStream extends EventTarget {
  lines = [];
  shown = [];
  lost = 0;
  state = "loading"; // live; past: what came after these lines was let go; broken: `reason` says why
  reason = "";
  warnings = [];
  loading = false;
  paused = false;
  reading = false; // somebody looks at older lines: they must not go
  late = 0; // seconds that lines take to come, when more come than can be taken in
  #of;
  #at; // only what was before this moment, or 0
  #find = "";
  #matcher = null;
  #level = 0;
  #before = null; // where the past goes on that is not loaded; null at its beginning
  #sparse = null; // {count, before}: the first lines were asked for with a filter, so that others lack between them
  #text = 0;
  #socket = null;
  #owed = 0; // batches that the server has not heard of yet
  #timer = 0;
  #closed = false;

  /** `of`: names of services, tasks and stacks; [] is all. With `at` (seconds) the lines before that moment. */
  constructor(of, { find = "", level = 0, at = 0 } = {}) {
    super();
    this.#of = of;
    this.#at = at;
    this.#look(find, level);
    this.#begin(at);
  }

  close() {
    this.#closed = true;
    clearTimeout(this.#timer);
    this.#socket?.close();
  }

  /** Whether there is more of the past. */
  get more() {
    return this.#before !== null;
  }

  /** Whether the server waits until something here goes or is read. */
  get held() {
    return this.state === "live" && (this.paused || (this.reading && this.#full));
  }

  get #full() {
    return this.lines.length >= MOST || this.#text >= MOST_TEXT;
  }

  /** The address of all of this as a file. */
  get file() {
    return this.#address("/api/logs/file", { find: this.#text_to_find, until: this.#at });
  }

  get #text_to_find() {
    return this.#matcher && !this.#find.startsWith("/") ? this.#find : "";
  }

  #address(path, more) {
    const query = new URLSearchParams(this.#of.map((each) => ["of", each]));
    for (const [name, value] of Object.entries(more)) if (value) query.set(name, value);
    return `${path}?${query}`;
  }

  // ---------------------------------------------------------------------------------- what is wanted

  /** Show lines that hold this, and that are of this level or above it. */
  filter(find, level) {
    if (find === this.#find && level === this.#level) return;
    this.#look(find, level);
    if (this.#sparse) {
      this.#before = this.#sparse.before;
      this.lines.splice(0, this.#sparse.count);
      this.#sparse = null;
    }
    this.shown = this.lines.filter((line) => this.#passes(line));
    this.lost = 0;
    this.#tell();
  }

  #look(find, level) {
    this.#find = find;
    this.#matcher = matcher(find);
    this.#level = level;
  }

  #passes(line) {
    return (!this.#level || line.level >= this.#level) && (!this.#matcher || this.#matcher.test(line.plain));
  }

  /** Take nothing in, or go on where it was: the lines wait on their nodes. */
  pause(paused) {
    this.paused = paused;
    this.taken(0);
    this.#tell();
  }

  // ---------------------------------------------------------------------------------- the past

  async #begin(at) {
    const found = await this.#ask(at);
    if (!found) return;
    this.#add(reader()(found));
    if (at) this.#become("past");
    else this.#follow({ seconds: 10, tail: 10_000 });
  }

  /** Load more of the past. */
  async older() {
    if (this.loading || this.#before === null || this.#closed) return;
    const find = this.#text_to_find;
    const from = this.#before;
    const found = await this.#ask(from, find);
    if (!found) return;
    const lines = reader()(found);
    if (find) this.#sparse = { count: (this.#sparse?.count ?? 0) + lines.length, before: this.#sparse?.before ?? from };
    for (const line of lines) this.#text += line.text.length;
    this.lines = lines.concat(this.lines);
    this.shown = lines.filter((line) => this.#passes(line)).concat(this.shown);
    if (this.#full) this.#forgetNewest();
    this.#tell();
  }

  async #ask(before, find = "") {
    this.loading = true;
    this.#tell();
    try {
      const found = await ask("GET", this.#address("/api/logs", { before, find }));
      this.#before = found.before;
      this.#warn(found.warnings);
      return this.#closed ? null : found;
    } catch (error) {
      if (this.#closed) return null;
      this.#become("broken", error.message);
      if (!this.lines.length && (!error.status || error.status >= 500)) this.#timer = setTimeout(() => this.#begin(before), AGAIN);
      return null;
    } finally {
      this.loading = false;
    }
  }

  #forgetNewest() {
    let left = this.lines.length;
    for (let text = this.#text; left > MOST - AT_ONCE || text > ROOMY; text -= this.lines[left].text.length) left--;
    const gone = this.lines.splice(left);
    for (const line of gone) this.#text -= line.text.length;
    while (this.shown.length && gone.length && this.shown.at(-1).time >= gone[0].time) this.shown.pop();
    this.#socket?.close();
    this.#become("past");
  }

  // ---------------------------------------------------------------------------------- what comes

  /** The stream, from some seconds before the newest line on: what is there already is left out. */
  #follow({ seconds, tail }) {
    const newest = this.lines.at(-1)?.time ?? 0;
    const since = newest ? newest / SECOND - seconds : 0;
    const border = Math.floor((this.#before ?? 0) * SECOND); // what is older comes when somebody scrolls there
    const known = new Map();
    for (let i = this.lines.length - 1; i >= 0 && this.lines[i].time >= (since - 1) * SECOND; i--) count(known, this.lines[i], 1);
    const read = reader();
    this.#owed = 0;
    this.#socket = socket(this.#address("/api/logs/follow", { since, tail }), {
      opened: () => this.#become("live"),
      message: (message) => {
        this.#warn(message.warnings);
        const lines = read(message).filter((line) => line.time > border && !(known.size && count(known, line, -1)));
        if (lines.length && lines[0].time > newest + 60 * SECOND) known.clear(); // those do not come any more
        this.#add(lines);
        this.late = message.rows.length >= FULL && this.lines.length ? Date.now() / 1000 - this.lines.at(-1).time / SECOND : 0;
        this.taken(1);
        this.#tell();
      },
      closed: (reason) => {
        this.#become("broken", reason || "The connection was lost.");
        this.#timer = setTimeout(() => this.#follow({ seconds: 5 }), AGAIN);
      },
    });
  }

  /** The server sends more when it hears that a batch was taken in. */
  taken(batches) {
    this.#owed += batches;
    if (this.held) return;
    for (; this.#owed > 0; this.#owed--) this.#socket?.send("{}");
  }

  /** Lines of several nodes come a little out of order: each goes to its time's place. */
  #add(fresh) {
    if (!fresh.length) return;
    for (const line of fresh) this.#text += line.text.length;
    merge(this.lines, fresh);
    merge(this.shown, fresh.filter((line) => this.#passes(line)));
    if (this.#full && !this.reading) this.#forgetOldest();
  }

  #forgetOldest() {
    let most = 0;
    for (let text = this.#text; this.lines.length - most > MOST - AT_ONCE || text > ROOMY; most++) text -= this.lines[most].text.length;
    while (most < this.lines.length && this.lines[most].time === this.lines[most - 1].time) most++;
    const gone = this.lines.splice(0, most);
    for (const line of gone) this.#text -= line.text.length;
    const left = this.lines[0]?.time ?? Infinity;
    let shown = 0;
    while (shown < this.shown.length && this.shown[shown].time < left) shown++;
    this.shown.splice(0, shown);
    this.lost += shown;
    this.#before = (gone.at(-1).time + 0.8) / SECOND; // the server knows parts of microseconds
    this.#sparse = null;
  }

  #warn(warnings) {
    for (const each of warnings) if (!this.warnings.includes(each)) this.warnings.push(each);
  }

  #become(state, reason = "") {
    this.state = state;
    this.reason = reason;
    this.#tell();
  }

  #tell() {
    this.dispatchEvent(new Event("change"));
  }
}

/** Makes lines of one answer's or one stream's messages: `tasks` are told once, `rows` name their places. */
function reader() {
  const table = [];
  return ({ tasks, rows }) => {
    for (const [id, service, slot, node] of tasks) table.push({ id, service, slot, node });
    const found = [];
    for (let at = 0; at < rows.length; at += 4) found.push(new Line(table[rows[at]], rows[at + 1], rows[at + 2], rows[at + 3]));
    return found;
  };
}

/** Change how often a line is in `known`; with -1, whether it was. */
function count(known, line, by) {
  const key = `${line.task.id} ${line.time} ${line.text}`;
  const before = known.get(key) ?? 0;
  if (before + by > 0) known.set(key, before + by);
  else known.delete(key);
  return before > 0;
}

/** Put lines among others, both in order of time. Most belong at the end. */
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
