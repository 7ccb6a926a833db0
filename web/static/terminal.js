// The content of a shell's iframe: the terminal and its stream to the container.

import { openSocket } from "./transport.js";
import { Terminal } from "./xterm.js";
import { FitAddon } from "./xterm-fit.js";

const query = new URLSearchParams(location.search);
const container = document.getElementById("terminal");
const tokens = getComputedStyle(parent.document.documentElement);
const token = (name) => tokens.getPropertyValue(name).trim();
const bytes = new TextEncoder();
let screen = null;
let stream = null;

for (const name of ["--card", "--text"]) document.documentElement.style.setProperty(name, token(name));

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

function start() {
  let size = null;
  const resized = ({ rows, cols }) => {
    size = { rows, cols };
    stream?.send(size);
  };
  const options = { theme: theme(), fontFamily: token("--mono"), fontSize: 14, scrollback: 10_000, cursorBlink: true, minimumContrastRatio: 4.5 };
  screen = new Terminal(options);
  const fitting = new FitAddon();
  screen.loadAddon(fitting);
  screen.onData(sendInput);
  screen.onBinary((data) => stream.send(Uint8Array.from(data, (each) => each.charCodeAt(0))));
  screen.onResize(resized);
  screen.attachCustomKeyEventHandler(isForShell);
  screen.open(container);
  fitting.fit();
  new ResizeObserver(() => fitting.fit()).observe(container);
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
