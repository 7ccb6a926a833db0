// Parses a log line's colours and JSON fields. The result is never treated as HTML.

const ESCAPES = /\x1b\[([0-9;:]*)([A-Za-z])|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)?|\x1b[ -/]*[0-~]|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]/g;

/** Returns a line without terminal escape sequences. Of an overwritten line, it returns the final text. */
export function plain(text) {
  const last = text.includes("\r") ? text.slice(text.lastIndexOf("\r") + 1) : text;
  return /[\x00-\x1f\x7f]/.test(last) ? last.replace(ESCAPES, "") : last;
}

const NONE = { class: "", color: "", ground: "" };

/** Splits a line into styled pieces: `{text, class, color, ground}`. The last two hold colours that have no class. */
export function pieces(text) {
  const last = text.includes("\r") ? text.slice(text.lastIndexOf("\r") + 1) : text;
  if (!/[\x00-\x1f\x7f]/.test(last)) return [{ text: last, ...NONE }];
  const found = [];
  let style = { on: new Set(), color: "", ground: "" };
  let from = 0;
  const add = (to) => {
    if (to > from) found.push({ text: last.slice(from, to), ...toAttributes(style) });
  };
  for (const escape of last.matchAll(ESCAPES)) {
    add(escape.index);
    from = escape.index + escape[0].length;
    if (escape[2] === "m") style = applySgr(style, escape[1].split(/[;:]/).map(Number));
  }
  add(last.length);
  return found;
}

function toAttributes({ on, color, ground }) {
  if (ground.startsWith("#") && !color.startsWith("#")) color = isLight(ground) ? "#000000" : "#ffffff"; // an RGB value, not a colour of the theme
  const names = [...on].map((each) => `sgr-${each}`);
  if (color && !color.startsWith("#")) names.push(`ink-${color}`);
  if (ground && !ground.startsWith("#")) names.push(`ground-${ground}`);
  return { class: names.join(" "), color: color.startsWith("#") ? color : "", ground: ground.startsWith("#") ? ground : "" };
}

const STYLES = { 1: "bold", 2: "faint", 3: "italic", 4: "underline", 7: "inverse", 9: "strikethrough" };
const RESETS = { 22: ["bold", "faint"], 23: ["italic"], 24: ["underline"], 27: ["inverse"], 29: ["strikethrough"] };

/** Applies an SGR escape sequence (ECMA-48) to a style. */
function applySgr(before, codes) {
  const style = { on: new Set(before.on), color: before.color, ground: before.ground };
  for (let i = 0; i < codes.length; i++) {
    const code = codes[i];
    if (code === 0) return applySgr({ on: new Set(), color: "", ground: "" }, codes.slice(i + 1));
    if (STYLES[code]) style.on.add(STYLES[code]);
    else if (RESETS[code]) RESETS[code].forEach((each) => style.on.delete(each));
    else if (code === 39) style.color = "";
    else if (code === 49) style.ground = "";
    else if (code === 38 || code === 48) {
      const [color, used] = extendedColor(codes.slice(i + 1));
      style[code === 38 ? "color" : "ground"] = color;
      i += used;
    } else if (code >= 30 && code <= 37) style.color = String(code - 30);
    else if (code >= 90 && code <= 97) style.color = String(code - 82);
    else if (code >= 40 && code <= 47) style.ground = String(code - 40);
    else if (code >= 100 && code <= 107) style.ground = String(code - 92);
  }
  return style;
}

/** Returns a 256-colour or true-colour value, and the number of parameters that it used. */
function extendedColor([kind, ...codes]) {
  if (kind === 2) return [hex(codes.slice(0, 3)), 4];
  if (kind !== 5) return ["", 1];
  const code = codes[0] ?? 0;
  if (code < 16) return [String(code), 2];
  if (code >= 232) return [hex([0, 1, 2].map(() => 8 + (code - 232) * 10)), 2];
  const steps = [0, 95, 135, 175, 215, 255];
  return [hex([Math.floor((code - 16) / 36), Math.floor((code - 16) / 6) % 6, (code - 16) % 6].map((each) => steps[each])), 2];
}

function isLight(color) {
  const [red, green, blue] = [1, 3, 5].map((at) => parseInt(color.slice(at, at + 2), 16));
  return red * 0.3 + green * 0.59 + blue * 0.11 > 140;
}

function hex(parts) {
  return `#${[0, 1, 2].map((i) => Math.min(255, Math.max(0, parts[i] || 0)).toString(16).padStart(2, "0")).join("")}`;
}

// ------------------------------------------------------------------------------------ JSON

/** Returns the line parsed as a JSON object; null if it is not one. */
export function fields(text) {
  if (!text.startsWith("{") || !text.endsWith("}")) return null;
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

const MESSAGES = ["message", "msg", "@m", "event", "text"];
const COLUMN_FIELDS = new Set(["level", "severity", "lvl", "levelname", "log.level", "@l", "time", "timestamp", "ts", "@timestamp", "@t"]);

/** Returns `[message, [name, value], ...]` for a JSON line, without the level and time, which have their own columns. */
export function readable(json) {
  const key = MESSAGES.find((each) => typeof json[each] === "string");
  const rest = Object.entries(json).filter(([name]) => name !== key && !COLUMN_FIELDS.has(name));
  return [key ? json[key] : "", ...rest.map(([name, value]) => [name, typeof value === "string" ? value : JSON.stringify(value)])];
}
