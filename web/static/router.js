// Maps URLs to views. A view keeps its state in the URL, so links can be shared.

import { h, render } from "./dom.js";
import { dismissErrors } from "./notices.js";
import { may, session } from "./session.js";
import { views } from "./views.js";

let current = null; // {view, element}

function matchRoute(address) {
  const path = address.pathname.replace(/\/+$/, "") || "/";
  const view = views
    .filter((each) => path === each.path || path === each.alias || (each.path !== "/" && path.startsWith(`${each.path}/`)))
    .sort((a, b) => b.path.length - a.path.length)[0];
  if (!view) return null;
  const rest = view.path === "/" ? "" : path.slice(view.path.length + 1);
  const parts = rest ? rest.split("/").map(decodeURIComponent) : [];
  return { view, route: { path, parts, query: address.searchParams } };
}

/** Navigates to a URL. With `replace`, the current history entry is replaced. */
export function go(address, { replace = false } = {}) {
  const url = new URL(address, location.href);
  if (url.href !== location.href) history[replace ? "replaceState" : "pushState"](null, "", url);
  return show();
}

/** Shows the view for the current URL. */
export async function show() {
  const main = document.getElementById("main");
  const next = matchRoute(new URL(location.href));
  if (!next) return showErrorPage("Page not found", "There is nothing at this address.");
  if (current?.view !== next.view) dismissErrors();
  dispatchEvent(new CustomEvent("route", { detail: next }));
  const { needs = "viewer", title: name } = next.view;
  if (!may(needs)) return showErrorPage(name, `You need the ${needs} role for this page. Your role is ${session.user?.role}.`);
  if (current?.view === next.view && current.element.isConnected) {
    current.element.routeChanged?.(next.route);
    return;
  }
  try {
    if (next.view.css) style(next.view.module.replace(/^\.\/(.*)\.js$/, "/static/$1.css"));
    if (next.view.shares) style(`/static/${next.view.shares}.css`);
    await load(next.view.module);
  } catch (error) {
    return showErrorPage(name, `This view could not be loaded, so reload the page: ${error.message}`);
  }
  const now = matchRoute(new URL(location.href));
  if (now?.view !== next.view) return; // the user has navigated elsewhere meanwhile
  const element = document.createElement(next.view.tag);
  element.route = now.route;
  current = { view: next.view, element };
  main.replaceChildren(element);
  scrollTo(0, 0);
  title(next.view.title);
}

/** Shows a heading and an explanation instead of a view. */
function showErrorPage(heading, text) {
  const main = document.getElementById("main");
  current = null;
  main.replaceChildren();
  render(main, [h("h1", {}, heading), h("p", { class: "above" }, text)]);
  title(heading);
}

/** Imports a module, with one retry under a new URL. Browsers abort requests when a network interface changes, which is frequent on a node, and some cache the failure. */
async function load(module) {
  try {
    await import(module);
  } catch {
    await new Promise((resolve) => setTimeout(resolve, 300));
    await import(`${module}?${Date.now()}`);
  }
}

/** Sets the window's title. */
export function title(text) {
  document.title = `${text} · pyswarm`;
}

function style(href) {
  if (document.querySelector(`link[href="${href}"]`)) return;
  const link = document.createElement("link");
  link.rel = "stylesheet";
  link.href = href;
  document.head.append(link);
}

export function start() {
  addEventListener("popstate", () => show());
  document.addEventListener("click", (event) => {
    const link = event.target.closest?.("a[href]");
    if (!link || event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    if (link.target || link.hasAttribute("download") || link.origin !== location.origin || link.pathname.startsWith("/api/")) return;
    if (link.getAttribute("href").startsWith("#")) return;
    event.preventDefault();
    go(link.href).then(() => document.getElementById("main").focus({ preventScroll: true }));
  });
  return show();
}
