// The web UI's frame: sign-in, header, menu, keyboard shortcuts and the connection warning.

import { ask } from "./api.js";
import { cluster } from "./cluster.js";
import { h, render } from "./dom.js";
import { find } from "./find.js";
import { icon } from "./icons.js";
import { dialog } from "./notices.js";
import { go, start } from "./router.js";
import { may, session } from "./session.js";
import { views } from "./views.js";

const BLINK = 2500; // milliseconds
const RENEW = 120_000; // milliseconds between two renewals of the session

let path = "/";

// ------------------------------------------------------------------------------------ signing in

async function begin() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token) {
    history.replaceState(null, "", location.pathname + location.search);
    try {
      await ask("POST", "/api/session", { token });
      cluster.start(); // start early: this takes longer than fetching the session
    } catch (error) {
      if (error.status) return outside(error.message);
    }
  }
  try {
    Object.assign(session, await ask("GET", "/api/session"));
  } catch (error) {
    return outside(error.status === 401 ? "" : error.message, error.more?.auth);
  }
  sessionStorage.removeItem("tries");
  document.body.classList.add("in");
  if (!token) cluster.start();
  frame();
  await start();
}

/** Shows the sign-in page. */
function outside(reason, auth = "token") {
  cluster.stop();
  document.body.classList.remove("in");
  render(document.getElementById("top"), []);
  render(document.getElementById("menu"), []);
  const main = document.getElementById("main");
  if (auth === "password") {
    import("./signin.js").then(({ signIn }) => render(main, signIn(reason, begin)));
    return;
  }
  main.replaceChildren();
  render(main, [
    h(
      "div",
      { class: "outside card" },
      h("h1", {}, "You need a sign-in link"),
      reason && h("p", { class: "bad-text" }, reason),
      h("p", {}, "This command prints a link that signs in one browser, once:"),
      h("pre", {}, "pyswarm ui"),
    ),
  ]);
}

addEventListener("signedout", (event) => {
  if (session.person) {
    session.person = null;
    outside("Your session has ended.", event.detail.auth);
  }
});

// ------------------------------------------------------------------------------------ the frame

function frame() {
  render(document.getElementById("top"), [
    h("a", { class: "brand", href: "/", "aria-label": "pyswarm overview" }, h("span", { class: "mark", "aria-hidden": "true" }), h("span", {}, "pyswarm")),
    h("span", { class: "who cluster cut", title: `Cluster ${session.cluster.id}` }, clusterName()),
    h("span", { class: "grow" }),
    h("button", { class: "search", "aria-label": "Find", onclick: find, "aria-keyshortcuts": "/" }, icon("find"), h("span", {}, "Find"), h("kbd", { "aria-hidden": "true" }, "/")),
    h("button", { class: "round", onclick: turn, "aria-label": isDark() ? "Light theme" : "Dark theme", title: isDark() ? "Light theme" : "Dark theme" }, icon(isDark() ? "sun" : "moon")),
    h("span", { class: "who cut", title: `Signed in as ${session.person.name} (${session.person.role})` }, session.person.name),
    session.auth === "password" &&
      h("button", { class: "round", onclick: password, "aria-label": "Change your password", title: "Change your password" }, icon("secrets")),
    session.auth === "password" &&
      h("button", { class: "round", onclick: leave, "aria-label": `Sign out ${session.person.name}`, title: `Sign out ${session.person.name}` }, icon("leave")),
  ]);
  const shown = views.filter((view) => view.menu && (!view.needs || may(view.needs)));
  const under = (view) => path === view.path || (view.path === "/stacks" && /^\/(services|tasks)$/.test(path));
  render(document.getElementById("menu"), [
    h(
      "ul",
      {},
      shown.map((view) =>
        h(
          "li",
          { class: view.main ? "main" : "", key: view.path },
          h("a", { href: view.path, "aria-current": under(view) ? "page" : undefined, title: view.key && `g ${view.key}` }, icon(view.icon), h("span", {}, view.title)),
        ),
      ),
      h("li", { class: "rest", key: "more" }, h("button", { onclick: () => more(shown) }, icon("more"), h("span", {}, "More"))),
    ),
  ]);
}

/** Most clusters keep the name "default", so the start of the id tells those apart. */
function clusterName() {
  const { name, id } = session.cluster;
  return name && name !== "default" ? name : `cluster ${id.slice(0, 8)}`;
}

function more(shown) {
  dialog("More", (close) =>
    h(
      "ul",
      { class: "sheet" },
      shown.filter((view) => !view.main).map((view) => h("li", {}, h("a", { href: view.path, onclick: () => close() }, icon(view.icon), h("span", {}, view.title)))),
    ),
  );
}

async function password() {
  const { ownPassword } = await import("./users.js");
  if (!(await ownPassword())) return;
  session.person = null;
  outside("Your password was changed. Sign in again.", "password");
}

async function leave() {
  await ask("DELETE", "/api/session").catch(() => {});
  session.person = null;
  outside("", "password");
}

function isDark() {
  return document.documentElement.dataset.theme === "dark";
}

function turn() {
  const next = isDark() ? "light" : "dark";
  document.documentElement.dataset.theme = next;
  localStorage.setItem("theme", next);
  frame();
}

// ------------------------------------------------------------------------------------ events and shortcuts

addEventListener("route", (event) => {
  path = event.detail.view.path;
  frame();
});

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => session.person && frame());

let lostSince = 0;
cluster.addEventListener("change", (event) => {
  if (!event.detail.kinds.has("connection")) return;
  if (!cluster.lost) lostSince = 0;
  else if (!lostSince) {
    lostSince = Date.now();
    setTimeout(lost, BLINK);
  }
  lost();
});

/** Shows the connection warning, unless the connection comes back quickly. */
function lost() {
  const told = lostSince && Date.now() - lostSince >= BLINK;
  render(document.getElementById("lost"), told ? [icon("warn"), h("p", {}, h("strong", {}, "This view may be out of date. "), cluster.lost)] : []);
}

// Only the user's own input keeps a session alive. The terminal's frame reports its keys as "activity".
let renewed = 0;
function active() {
  if (session.auth !== "password" || !session.person || Date.now() - renewed < RENEW) return;
  renewed = Date.now();
  ask("PUT", "/api/session").catch(() => {});
}
for (const name of ["pointerdown", "keydown", "wheel", "activity"]) addEventListener(name, active, { passive: true, capture: true });

let before = "";
addEventListener("keydown", (event) => {
  const typing = event.target.closest?.("input, textarea, select, [contenteditable], .terminal, dialog");
  if (typing || document.querySelector("view-shell.connecting") || event.ctrlKey || event.metaKey || event.altKey || !session.person) return;
  if (event.key === "/") {
    event.preventDefault();
    find();
  } else if (event.key === "?") {
    keys();
  } else if (before === "g") {
    const view = views.find((each) => each.key === event.key);
    if (view) go(view.path);
  }
  before = event.key;
});

function keys() {
  const rows = [["/", "Find by name"], ...views.filter((v) => v.key).map((v) => [`g ${v.key}`, v.title]), ["?", "Show this list"], ["Esc", "Close a dialog"]];
  dialog("Keyboard shortcuts", () => h("dl", { class: "keys" }, rows.map(([key, what]) => [h("dt", {}, key.split(" ").map((each) => h("kbd", {}, each))), h("dd", {}, what)])));
}

begin();
