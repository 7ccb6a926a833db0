// The content of a shell's iframe: the terminal and its stream to the container.

import { openSocket } from "./transport.js";
import { plain } from "./logtext.js";
import { terminal } from "./xterm.js";

const query = new URLSearchParams(location.search);
const container = document.getElementById("terminal");
const tokens = getComputedStyle(parent.document.documentElement);
const token = (name) => tokens.getPropertyValue(name).trim();
const bytes = new TextEncoder();
let screen = null;
let stream = null;

for (const name of ["--card", "--text", "--line", "--mono"]) document.documentElement.style.setProperty(name, token(name));

const NAMES = ["black", "red", "green", "yellow", "blue", "magenta", "cyan", "white"];

function theme() {
  const inks = NAMES.flatMap((name, i) => [
    [name, token(`--ink-${i}`)],
    [`bright${name[0].toUpperCase()}${name.slice(1)}`, token(`--ink-${i + 8}`)],
  ]);
  const own = { background: token("--card"), foreground: token("--text"), cursor: token("--accent"), cursorAccent: token("--card"), selectionBackground: token("--accent-soft") };
  return { ...Object.fromEntries(inks), ...own };
}

function postToParent(message) {
  parent.postMessage(message, location.origin);
}

function sendInput(data) {
  stream.send(bytes.encode(data));
}

/** Handles the keys that do not go to the shell: Ctrl+C copies a selection, Ctrl+V pastes, and Shift+Escape leaves the terminal. */
function isForShell(event) {
  if (event.type !== "keydown") return true;
  if (event.key === "Escape" && event.shiftKey) {
    postToParent({ leave: true });
    return false;
  }
  if (event.key.toLowerCase() === "c" && event.ctrlKey && screen.hasSelection()) {
    navigator.clipboard.writeText(screen.getSelection());
    screen.clearSelection();
    event.preventDefault();
    return false;
  }
  return !(event.key.toLowerCase() === "v" && event.ctrlKey && !event.altKey);
}

/** A line-based terminal, used when xterm.js is missing. */
function lineTerminal() {
  const output = document.createElement("pre");
  const input = document.createElement("input");
  const decoder = new TextDecoder();
  input.setAttribute("aria-label", "Shell input");
  input.placeholder = "Shell input";
  input.onkeydown = (event) => {
    if (event.key === "Enter") sendInput(`${input.value}\r`);
    else if (event.key === "c" && event.ctrlKey && input.selectionStart === input.selectionEnd) sendInput("\x03");
    else if (event.key === "d" && event.ctrlKey) sendInput("\x04");
    else return;
    event.preventDefault();
    input.value = "";
  };
  container.className = "plain";
  container.append(output, input);
  postToParent({ missing: true });
  return {
    write(data, done) {
      const text = decoder.decode(data, { stream: true }).replaceAll("\r\n", "\n");
      output.append(text.split("\n").map(plain).join("\n"));
      while (output.childNodes.length > 2_000) output.firstChild.remove();
      output.scrollTop = output.scrollHeight;
      done();
    },
    focus: () => input.focus(),
  };
}

async function start() {
  let size = null;
  const resized = ({ rows, cols }) => {
    size = { rows, cols };
    stream?.send(size);
  };
  const options = { theme: theme(), fontFamily: token("--mono"), fontSize: 14, scrollback: 10_000, cursorBlink: true, minimumContrastRatio: 4.5 };
  try {
    screen = await terminal(container, options, { input: sendInput, binary: (data) => stream.send(Uint8Array.from(data, (each) => each.charCodeAt(0))), resize: resized });
    screen.attachCustomKeyEventHandler(isForShell);
    screen.fit();
  } catch {
    screen = lineTerminal();
  }
  const parameters = new URLSearchParams({ command: frameElement?.closest("view-shell").takeCommand() ?? "" });
  stream = openSocket(`/api/shell/${encodeURIComponent(query.get("task"))}?${parameters}`, {
    opened() {
      if (size) stream.send(size);
      screen.focus();
      postToParent({ open: true });
    },
    message(data) {
      if (data instanceof ArrayBuffer) screen.write(new Uint8Array(data), () => stream.send({ drawn: data.byteLength }));
      else postToParent({ ended: `The shell exited${data.exit ? ` with code ${data.exit}` : ""}.` });
    },
    closed: (reason) => postToParent({ closed: reason || "The connection to the shell was closed." }),
  });
}

addEventListener("keydown", () => parent.dispatchEvent(new Event("activity")), true);
start();
