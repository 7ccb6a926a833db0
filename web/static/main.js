// The web UI's frame: sign-in, header, menu, keyboard shortcuts and the banners.

import { signOut } from "./api.js";
import { cluster, nameOf } from "./cluster.js";
import { dialog, inform } from "./dialog.js";
import { pruneDismissals } from "./dismissed.js";
import { h, render, withCode } from "./dom.js";
import { find } from "./find.js";
import { FIXES } from "./fixes.js";
import { icon } from "./icons.js";
import { notifyError } from "./notices.js";
import { registerFixes } from "./parts.js";
import { go, start } from "./router.js";
import { may, session, startOver, takeEndReason } from "./session.js";
import { changed, Observer, read } from "./store.js";
import { request } from "./transport.js";
import { views } from "./views.js";

const RETRY_DELAY = 2000; // milliseconds until an unreachable cluster is tried again
const RENEW_INTERVAL = 120_000; // milliseconds between two renewals of the session

let path = "/";

// ------------------------------------------------------------------------------------ signing in

async function initialize() {
  if (["/sign-in", "/sso/callback"].includes(location.pathname)) {
    const { continueSignIn } = await import("./visits.js");
    return continueSignIn((reason) => showSignIn(reason, "password"));
  }
  const endReason = takeEndReason();
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token) {
    history.replaceState(null, "", location.pathname + location.search);
    const refusal = await request("POST", "/api/session", { token }).then(() => "", (error) => error.status && error.message);
    if (refusal) return showSignIn(refusal);
  }
  try {
    Object.assign(session, await request("GET", "/api/session"));
  } catch (error) {
    if (error.status !== 401) return showUnreachable(error.message);
    if (error.more.auth === "password" && (await (await import("./visits.js")).showVisitor())) return;
    return showSignIn(endReason, error.more.auth);
  }
  document.body.classList.add("in");
  cluster.start();
  frame.draw();
  await start();
}

const showCard = (heading, ...content) => render(document.getElementById("main"), h("div", { class: "sign-in card" }, h("h1", {}, heading), content));

async function showSignIn(reason, auth = "token") {
  if (auth === "password") return render(document.getElementById("main"), (await import("./signin.js")).signIn(reason, initialize));
  showCard("You need a sign-in link", reason && h("p", { class: "bad-text" }, withCode(reason)), h("p", {}, "This command prints a link that signs in one browser, once:"), h("pre", {}, "pyswarm ui"));
}

function showUnreachable(reason) {
  showCard("The cluster cannot be reached", h("p", { class: "bad-text break" }, withCode(reason)), h("p", {}, "This page keeps trying."));
  setTimeout(initialize, RETRY_DELAY);
}

addEventListener("signedout", () => session.user && startOver());

// ------------------------------------------------------------------------------------ the frame

const frame = new Observer(() => {
  const current = read("/api/session").value ?? session;
  if (JSON.stringify(current.user) !== JSON.stringify(session.user)) return startOver();
  Object.assign(session, current);
  pruneDismissals(["node", "service", "volume"], () => cluster.problems());
  drawHeader();
  drawMenu();
  drawBanner("rehearsal", "Rehearsal: ", session.cluster.rehearsal && `${session.cluster.rehearsal}.`);
  drawBanner("lost", "This view is out of date. ", cluster.lost);
});

function drawBanner(id, heading, text) {
  render(document.getElementById(id), text ? [icon("warn"), h("p", {}, h("strong", {}, heading), withCode(text))] : []);
}

function drawHeader() {
  render(document.getElementById("top"), [
    h("a", { class: "brand", href: "/", "aria-label": "pyswarm overview" }, h("span", { class: "mark", "aria-hidden": "true" }), h("span", {}, "pyswarm")),
    h("span", { class: "identity cluster cut", hidden: !clusterName(), title: `Cluster ${session.cluster.id}` }, clusterName()),
    h("span", { class: "grow" }),
    h("button", { class: "search", "aria-label": "Find", onclick: find, "aria-keyshortcuts": "/" }, icon("find"), h("span", {}, "Find"), h("kbd", { "aria-hidden": "true" }, "/")),
    h("button", { class: "round", onclick: toggleTheme, "aria-label": isDark() ? "Light theme" : "Dark theme", title: isDark() ? "Light theme" : "Dark theme" }, icon(isDark() ? "sun" : "moon")),
    h("span", { class: "identity user cut", title: `Signed in as ${session.user.name} (${session.user.role})` }, session.user.name),
    session.auth === "password" &&
      !session.sso &&
      h("button", { class: "round", onclick: changePassword, "aria-label": "Change your password", title: "Change your password" }, icon("secrets")),
    session.auth === "password" &&
      h("button", { class: "round", onclick: signOut, "aria-label": `Sign out ${session.user.name}`, title: `Sign out ${session.user.name}` }, icon("leave")),
  ]);
}

function drawMenu() {
  const shown = views.filter((view) => view.menu && (!view.needs || may(view.needs)));
  const isCurrent = (view) => path === view.path || (view.path === "/stacks" && /^\/(services|tasks)$/.test(path));
  render(document.getElementById("menu"), [
    h(
      "ul",
      {},
      shown.map((view) =>
        h(
          "li",
          { class: view.main ? "main" : "", key: view.path },
          h("a", { href: view.path, "aria-current": isCurrent(view) ? "page" : undefined, title: view.key && `g ${view.key}` }, icon(view.icon), h("span", {}, view.title)),
        ),
      ),
      h("li", { class: "rest", key: "more" }, h("button", { onclick: () => showMore(shown) }, icon("more"), h("span", {}, "More"))),
    ),
  ]);
}

/** Most clusters keep the name "default", so the name of the manager that serves the page tells those apart. */
function clusterName() {
  const { name } = session.cluster;
  return name && name !== "default" ? name : nameOf(cluster.get("node", session.node));
}

function showMore(shown) {
  dialog("More", (close) =>
    h(
      "ul",
      { class: "sheet" },
      shown.filter((view) => !view.main).map((view) => h("li", {}, h("a", { href: view.path, onclick: () => close() }, icon(view.icon), h("span", {}, view.title)))),
    ),
  );
}

async function changePassword() {
  await (await import("./users.js")).changeOwnPassword();
}

function isDark() {
  return document.documentElement.dataset.theme === "dark";
}

function toggleTheme() {
  const next = isDark() ? "light" : "dark";
  document.documentElement.dataset.theme = next;
  localStorage.setItem("theme", next);
  changed();
}

// ------------------------------------------------------------------------------------ events and shortcuts

addEventListener("route", (event) => {
  path = event.detail.view.path;
  changed();
});

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", changed);

// Among these are the scripts that are loaded when a button is pressed.
addEventListener("unhandledrejection", ({ reason }) => notifyError(`Something went wrong, so reload the page: ${reason?.message ?? reason}`));

// Only the user's own input keeps a session alive. The terminal's frame reports its keys as "activity".
let renewed = 0;
function renewSession() {
  if (session.auth !== "password" || !session.user || Date.now() - renewed < RENEW_INTERVAL) return;
  renewed = Date.now();
  request("PUT", "/api/session").catch(() => {});
}
for (const name of ["pointerdown", "keydown", "wheel", "activity"]) addEventListener(name, renewSession, { passive: true, capture: true });

let previousKey = "";
addEventListener("keydown", (event) => {
  const typing = event.target.closest?.("input, textarea, select, [contenteditable], .terminal, dialog");
  if (typing || document.querySelector("view-shell.connecting") || event.ctrlKey || event.metaKey || event.altKey || !session.user) return;
  if (event.key === "/") {
    event.preventDefault();
    find();
  } else if (event.key === "?") {
    showShortcuts();
  } else if (previousKey === "g") {
    const view = views.find((each) => each.key === event.key);
    if (view) go(view.path);
  }
  previousKey = event.key;
});

function showShortcuts() {
  const rows = [["/", "Find by name"], ...views.filter((v) => v.key).map((v) => [`g ${v.key}`, v.title]), ["?", "Show this list"], ["Esc", "Close a dialog"]];
  inform("Keyboard shortcuts", () => h("dl", { class: "keys" }, rows.map(([key, description]) => [h("dt", {}, key.split(" ").map((each) => h("kbd", {}, each))), h("dd", {}, description)])));
}

sessionStorage.removeItem("tries");
registerFixes(FIXES);
initialize();
