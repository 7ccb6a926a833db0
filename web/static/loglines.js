// A virtual list of log lines: only the visible ones are in the document.

import { h, render } from "./dom.js";
import { dialog } from "./dialog.js";
import { notify } from "./notices.js";
import { pieces, readable } from "./logtext.js";

const LEVELS = ["debug", "info", "warning", "error"];
const ROW = 20; // pixels, as in logs.css
const WRAPS = matchMedia("(max-width: 820px)"); // as in logs.css
const CHARACTER = 7.5; // pixels, to estimate the height of a wrapped line before it is drawn
const PREFIX = 24; // characters before a line's text, for the same estimate
const OVERSCAN = 15; // extra rows drawn above and below the visible ones
const REDRAW_INTERVAL = 80; // the minimum milliseconds between redraws for new lines

export class LogLines extends HTMLElement {
  #stream = null;
  #rows = document.createElement("div");
  #space = document.createElement("div");
  #frame = 0;
  #drawn = 0; // the number of lines that the current height was computed for
  #heights = new WeakMap(); // of the wrapped lines that have been drawn
  #offsets = null; // while lines wrap: the position of each line, and then the total height
  #following = true;
  #top = null; // {line, offset}: the line at the top edge, which stays in place when lines are added or dropped
  #chosen = null;
  #wanted = null; // {time, text}: the line to show in the middle, once it is loaded
  #scheduleDraw = () => (this.#frame ||= requestAnimationFrame(() => this.#draw()));
  #timer = 0;
  #onNewLines = () => {
    this.#timer ||= setTimeout(() => {
      this.#timer = 0;
      this.#scheduleDraw();
    }, REDRAW_INTERVAL);
  };
  #size = new ResizeObserver(this.#scheduleDraw);

  /** `{stream, around, singleTask}`. With `singleTask`, all lines are from one task, so its name is hidden. */
  set data({ stream, around, singleTask }) {
    this.classList.toggle("single-task", singleTask);
    if (stream !== this.#stream) {
      this.#stream?.removeEventListener("change", this.#onNewLines);
      this.#stream = stream;
      this.#following = true;
      this.#top = this.#chosen = null;
      this.#wanted = around;
      stream.addEventListener("change", this.#onNewLines);
    }
    this.#scheduleDraw();
  }

  connectedCallback() {
    this.tabIndex = 0;
    this.setAttribute("role", "listbox");
    this.setAttribute("aria-label", "Lines");
    this.#space.className = "space";
    this.#rows.className = "rows";
    this.#space.append(this.#rows);
    this.append(this.#space);
    this.addEventListener("scroll", () => this.#scrolled());
    this.addEventListener("click", (event) => {
      const row = event.target.closest(".line");
      if (row && getSelection().isCollapsed) this.#open(this.#stream.lines[Number(row.dataset.at)]);
    });
    this.addEventListener("keydown", (event) => this.#key(event));
    this.#size.observe(this);
  }

  disconnectedCallback() {
    this.#stream?.removeEventListener("change", this.#onNewLines);
    this.#size.disconnect();
    clearTimeout(this.#timer);
    cancelAnimationFrame(this.#frame);
  }

  /** Scrolls to the newest line and keeps following. */
  end() {
    this.#following = true;
    this.#stream.reading = false;
    this.#stream.taken(0);
    this.#scheduleDraw();
  }

  /** Scrolls the wanted line to the middle. Several lines can have its time. */
  #showWanted(lines) {
    const { time, text, task } = this.#wanted;
    const line = lines.find((each) => each.time === time && each.text === text && each.task.id === task?.id) ?? lines.find((each) => each.time >= time);
    this.#wanted = null;
    if (!line) return;
    this.#following = false;
    this.#stream.reading = true;
    this.#chosen = line;
    this.#top = { line, offset: -Math.round(this.clientHeight / 2) };
  }

  get following() {
    return this.#following;
  }

  /** Returns the position of a line's top edge, in pixels. */
  #offsetOf(at) {
    return this.#offsets ? this.#offsets[Math.min(at, this.#drawn)] : at * ROW;
  }

  /** Returns the index of the line at a position. */
  #lineAt(offset) {
    if (!this.#offsets) return Math.floor(offset / ROW);
    return Math.max(0, this.#offsets.findLastIndex((each) => each <= offset));
  }

  #wrappedOffsets(lines) {
    const columns = Math.max(1, this.clientWidth / CHARACTER);
    const offsets = new Float64Array(lines.length + 1);
    lines.forEach((line, i) => (offsets[i + 1] = offsets[i] + (this.#heights.get(line) ?? ROW * Math.ceil((PREFIX + line.plain.length) / columns))));
    return offsets;
  }

  /** Records the heights of the drawn lines, and returns whether any differs from the one that was assumed. */
  #measure(lines, first) {
    const heights = [...this.#rows.children].map((row) => row.offsetHeight);
    heights.forEach((height, i) => this.#heights.set(lines[first + i], height));
    return heights.some((height, i) => height !== this.#offsetOf(first + i + 1) - this.#offsetOf(first + i));
  }

  #scrolled() {
    const { lines } = this.#stream;
    const following = this.scrollTop + this.clientHeight >= this.#offsetOf(this.#drawn) - ROW / 2;
    if (following !== this.#following) {
      this.#following = following;
      this.#stream.reading = !following;
      if (following) this.#stream.taken(0);
      this.dispatchEvent(new Event("followed"));
    }
    const at = this.#lineAt(this.scrollTop);
    this.#top = following || !lines.length ? null : { line: lines[Math.min(at, lines.length - 1)], offset: this.scrollTop - this.#offsetOf(at) };
    this.#scheduleDraw();
  }

  #draw(measured = false) {
    this.#frame = 0;
    if (!this.isConnected || !this.#stream) return;
    const { lines } = this.#stream;
    if (this.#wanted && lines.length) this.#showWanted(lines);
    const height = this.clientHeight;
    this.#drawn = lines.length;
    this.#offsets = WRAPS.matches ? this.#wrappedOffsets(lines) : null;
    this.#space.style.height = `${this.#offsetOf(lines.length)}px`;
    if (this.#following) this.scrollTop = this.#offsetOf(lines.length);
    else if (this.#top) {
      const at = lines.indexOf(this.#top.line);
      if (at >= 0 && Math.abs(this.scrollTop - this.#offsetOf(at) - this.#top.offset) >= 1) this.scrollTop = this.#offsetOf(at) + this.#top.offset;
    }
    const first = Math.max(0, this.#lineAt(this.scrollTop) - OVERSCAN);
    const last = Math.min(lines.length, this.#lineAt(this.scrollTop + height) + 1 + OVERSCAN);
    this.#rows.style.transform = `translateY(${this.#offsetOf(first)}px)`;
    render(
      this.#rows,
      lines.slice(first, last).map((line, i) => this.#row(line, first + i)),
    );
    if (this.#offsets && this.#measure(lines, first)) return measured ? this.#scheduleDraw() : this.#draw(true);
    if (this.#rows.querySelector("#chosen-line")) this.setAttribute("aria-activedescendant", "chosen-line");
    else this.removeAttribute("aria-activedescendant");
    if (this.scrollTop < height) this.#stream.older();
  }

  #row(line, at) {
    const chosen = line === this.#chosen;
    const level = LEVELS[line.level];
    return h(
      "div",
      { key: line, class: `line ${level ?? ""}${line.err ? " err" : ""}`, role: "option", "aria-selected": String(chosen), id: chosen ? "chosen-line" : undefined, "data-at": at },
      h("time", {}, clock(line.time)),
      h("span", { class: "from" }, nameOf(line.task)),
      h("span", { class: "level" }, level === "warning" ? "warn" : (level ?? "")),
      h("span", { class: "text" }, line.json ? this.#object(line) : this.#colours(line)),
    );
  }

  /** The fields are rearranged, so each is marked where it has the text of one of the line's matches. */
  #object({ json, plain, marks }) {
    const matches = marks.map((span) => plain.slice(...span));
    const marked = (text) => highlight(text, matches.map((match) => [text.indexOf(match), text.indexOf(match) + match.length]).filter(([start]) => start >= 0).sort((a, b) => a[0] - b[0]));
    const [message, ...rest] = readable(json);
    return [marked(message), rest.map(([name, value]) => [" ", h("span", { class: "name" }, `${name}=`), marked(value)])];
  }

  #colours({ text, marks }) {
    let offset = 0;
    return pieces(text).map((piece) => {
      const content = highlight(piece.text, marks.map((span) => span.map((edge) => edge - offset)));
      offset += piece.text.length;
      if (!(piece.class || piece.color || piece.ground)) return content;
      return h("span", { class: piece.class || undefined, style: { ...(piece.color && { color: piece.color }), ...(piece.ground && { "background-color": piece.ground }) } }, content);
    });
  }

  #key(event) {
    const { lines } = this.#stream;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Enter" && this.#chosen) this.#open(this.#chosen);
    if (!step || !lines.length) return;
    event.preventDefault();
    const lastVisible = Math.min(lines.length - 1, this.#lineAt(this.scrollTop + this.clientHeight) - 1);
    const at = this.#chosen ? lines.indexOf(this.#chosen) + step : lastVisible;
    this.#chosen = lines[Math.max(0, Math.min(lines.length - 1, at))];
    const [top, bottom] = [0, 1].map((edge) => this.#offsetOf(lines.indexOf(this.#chosen) + edge));
    if (top < this.scrollTop) this.scrollTop = top;
    else if (bottom > this.scrollTop + this.clientHeight) this.scrollTop = bottom - this.clientHeight;
    this.#scheduleDraw();
  }

  /** Shows a whole line in a dialog. */
  async #open(line) {
    if (!line) return;
    this.#chosen = line;
    this.#scheduleDraw();
    const text = line.json ? JSON.stringify(line.json, null, 2) : line.plain;
    const around = await dialog(`${nameOf(line.task)}, ${new Date(line.time / 1000).toLocaleString()}`, (close) => [
      h("pre", { class: "full-line" }, text),
      h(
        "div",
        { class: "row end" },
        h("a", { class: "button quiet", href: `/tasks/${encodeURIComponent(line.task.id)}`, onclick: () => close() }, "Show task"),
        this.#stream.searches && h("button", { class: "button quiet", onclick: () => close(true) }, "Show surrounding lines"),
        h("button", { class: "button", onclick: () => navigator.clipboard.writeText(text).then(() => notify("Copied.")) }, "Copy"),
        h("button", { class: "button primary", onclick: () => close() }, "Close"),
      ),
    ], { wide: true });
    if (around) this.dispatchEvent(new CustomEvent("around", { detail: line }));
  }
}

customElements.define("log-lines", LogLines);

/** Returns the text with the parts marked that lie within the spans, which are in order. */
function highlight(text, spans) {
  const parts = [];
  let from = 0;
  for (const [start, end] of spans) {
    const [first, last] = [Math.max(start, from), Math.min(end, text.length)];
    if (first >= last) continue;
    parts.push(text.slice(from, first), h("mark", {}, text.slice(first, last)));
    from = last;
  }
  return from ? [...parts, text.slice(from)] : text;
}

export function nameOf({ service, slot, id }) {
  return service ? `${service}${slot ? `.${slot}` : ""}` : id.slice(0, 12);
}

const midnight = () => new Date().setHours(0, 0, 0, 0);
let today = midnight();
setInterval(() => (today = midnight()), 60_000);

function clock(micros) {
  const when = new Date(micros / 1000);
  const two = (number) => String(number).padStart(2, "0");
  const time = `${two(when.getHours())}:${two(when.getMinutes())}:${two(when.getSeconds())}`;
  if (when < today) return `${two(when.getMonth() + 1)}-${two(when.getDate())} ${time}`;
  return [time, h("span", { class: "parts" }, `.${String(when.getMilliseconds()).padStart(3, "0")}`)];
}
