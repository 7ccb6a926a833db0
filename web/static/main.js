// The web UI's frame: sign-in, header, menu, keyboard shortcuts and the banners.

import { endSession, fetchJson } from "./api.js";
import { cluster, nameOf } from "./cluster.js";
import { followDismissals } from "./dismissed.js";
import { h, render } from "./dom.js";
import { find } from "./find.js";
import { FIXES } from "./fixes.js";
import { icon } from "./icons.js";
import { dialog } from "./notices.js";
import { registerFixes, withCode } from "./parts.js";
import { go, start } from "./router.js";
import { may, session } from "./session.js";
import { views } from "./views.js";

const WARNING_DELAY = 2500; // milliseconds
const RENEW_INTERVAL = 120_000; // milliseconds between two renewals of the session

let path = "/";

// ------------------------------------------------------------------------------------ signing in

async function initialize() {
  if (["/sign-in", "/sso/callback"].includes(location.pathname)) {
    const { continueSignIn } = await import("./visits.js");
    return continueSignIn((reason) => showSignIn(reason, "password"));
  }
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token) {
    history.replaceState(null, "", location.pathname + location.search);
    try {
      await fetchJson("POST", "/api/session", { token });
      cluster.start(); // start early: this takes longer than fetching the session
    } catch (error) {
      if (error.status) return showSignIn(error.message);
    }
  }
  try {
    Object.assign(session, await fetchJson("GET", "/api/session"));
  } catch (error) {
    if (error.more?.auth === "password" && (await (await import("./visits.js")).showVisitor())) return;
    return showSignIn(error.status === 401 ? "" : error.message, error.more?.auth);
  }
  sessionStorage.removeItem("tries");
  document.body.classList.add("in");
  if (!token) cluster.start();
  followDismissals();
  drawFrame();
  drawRehearsalBanner();
  await start();
}

/** Shows the sign-in page. */
function showSignIn(reason, auth = "token") {
  cluster.stop();
  document.body.classList.remove("in");
  for (const id of ["top", "menu", "rehearsal", "lost"]) render(document.getElementById(id), []);
  const main = document.getElementById("main");
  if (auth === "password") {
    import("./signin.js").then(({ signIn }) => render(main, signIn(reason, initialize)));
    return;
  }
  main.replaceChildren();
  render(main, [
    h(
      "div",
      { class: "sign-in card" },
      h("h1", {}, "You need a sign-in link"),
      reason && h("p", { class: "bad-text" }, reason),
      h("p", {}, "This command prints a link that signs in one browser, once:"),
      h("pre", {}, "pyswarm ui"),
    ),
  ]);
}

addEventListener("signedout", (event) => {
  if (session.user) {
    session.user = null;
    showSignIn("Your session has ended.", event.detail.auth);
  }
});

// ------------------------------------------------------------------------------------ the frame

function drawFrame() {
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
  const { ownPassword } = await import("./users.js");
  if (!(await ownPassword())) return;
  session.user = null;
  showSignIn("Your password was changed. Sign in again.", "password");
}

async function signOut() {
  if (!(await endSession())) return;
  session.user = null;
  showSignIn("", "password");
}

function isDark() {
  return document.documentElement.dataset.theme === "dark";
}

function toggleTheme() {
  const next = isDark() ? "light" : "dark";
  document.documentElement.dataset.theme = next;
  localStorage.setItem("theme", next);
  drawFrame();
}

// ------------------------------------------------------------------------------------ events and shortcuts

addEventListener("route", (event) => {
  path = event.detail.view.path;
  drawFrame();
});

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => session.user && drawFrame());

cluster.addEventListener("change", (event) => event.detail.kinds.has("node") && session.user && drawFrame());

function drawRehearsalBanner() {
  const text = session.user && session.cluster.rehearsal;
  render(document.getElementById("rehearsal"), text ? [icon("warn"), h("p", {}, h("strong", {}, "Rehearsal: "), withCode(`${text}.`))] : []);
}

// A takeover ends the rehearsal. A running cluster never becomes one.
cluster.addEventListener("change", async (event) => {
  if (!event.detail.kinds.has("cluster") || !session.user || !session.cluster.rehearsal) return;
  const current = await fetchJson("GET", "/api/session").catch(() => null);
  if (current && !current.cluster.rehearsal) session.cluster.rehearsal = "";
  drawRehearsalBanner();
});

let lostSince = 0;
cluster.addEventListener("change", (event) => {
  if (!event.detail.kinds.has("connection")) return;
  if (!cluster.lost) lostSince = 0;
  else if (!lostSince) {
    lostSince = Date.now();
    setTimeout(drawConnectionWarning, WARNING_DELAY);
  }
  drawConnectionWarning();
});

/** Shows the connection warning, unless the connection comes back quickly. */
function drawConnectionWarning() {
  const visible = session.user && lostSince && Date.now() - lostSince >= WARNING_DELAY;
  render(document.getElementById("lost"), visible ? [icon("warn"), h("p", {}, h("strong", {}, "This view may be out of date. "), cluster.lost)] : []);
}

// Only the user's own input keeps a session alive. The terminal's frame reports its keys as "activity".
let renewed = 0;
function renewSession() {
  if (session.auth !== "password" || !session.user || Date.now() - renewed < RENEW_INTERVAL) return;
  renewed = Date.now();
  fetchJson("PUT", "/api/session").catch(() => {});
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
  dialog("Keyboard shortcuts", () => h("dl", { class: "keys" }, rows.map(([key, description]) => [h("dt", {}, key.split(" ").map((each) => h("kbd", {}, each))), h("dd", {}, description)])));
}

registerFixes(FIXES);
initialize();
