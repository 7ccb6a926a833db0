// Single sign-on, and the way from the sign-in page back to a private app.

import { fetchJson, signOut } from "./api.js";
import { h, render } from "./dom.js";

const RETURN_KEY = "after-sso";

/** @param {unknown} error */
function sentence(error) {
  const text = error instanceof Error ? error.message : String(error);
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Returns the host of the private app that sent the browser here, or "". */
export function appHost() {
  return (location.pathname === "/sign-in" && new URLSearchParams(location.search).get("host")) || "";
}

/** Adds the provider's button to the sign-in form, if the cluster has one. */
export async function offerProvider() {
  const { provider, ui_domain } = /** @type {Record<string, string>} */ (await fetchJson("POST", "/api/sso").catch(() => ({})));
  const place = document.querySelector("form.sign-in .provider");
  if (!provider || !(place instanceof HTMLElement)) return;
  // The provider returns only to the web UI's domain, so the sign-in must begin there.
  const begin = location.host === ui_domain ? goToProvider : () => location.assign(`https://${ui_domain}/`);
  render(place, [
    h("button", { class: "button primary", type: "button", onclick: begin }, `Sign in with ${provider}`),
    h("p", { class: "muted" }, "Or with a password:"),
  ]);
  place.hidden = false;
  document.querySelector("form.sign-in [type=submit]")?.classList.remove("primary");
}

async function goToProvider() {
  try {
    const { url } = await fetchJson("POST", "/api/sso/begin");
    sessionStorage.setItem(RETURN_KEY, location.href);
    location.assign(url);
  } catch (error) {
    document.querySelector("form.sign-in [role=alert]")?.replaceChildren(sentence(error));
  }
}

/**
 * Handles the provider's answer, or an app's request for a sign-in.
 * @param {(reason: string) => void} showForm
 */
export async function continueSignIn(showForm) {
  const query = Object.fromEntries(new URLSearchParams(location.search));
  try {
    if (location.pathname === "/sso/callback") await finishAtProvider(query);
    else if (query.host) location.replace((await fetchJson("POST", "/api/visit", query)).url + location.hash);
    else if (!(await showVisitor())) showForm("");
  } catch (error) {
    showForm(Object(error).status === 401 ? "" : sentence(error));
  }
}

/** @param {Record<string, string>} answer */
async function finishAtProvider(answer) {
  history.replaceState(null, "", sessionStorage.getItem(RETURN_KEY) ?? "/");
  const advice = answer.error === "invalid_scope" ? "Ask an administrator to name this client's scopes with `pyswarm user sso --scope`." : "Try again, or ask its administrator.";
  if (answer.error) throw new Error(`The provider refused the sign-in (${answer.error.replace(/\W/g, "").slice(0, 40)}). ${advice}`);
  await fetchJson("POST", "/api/sso/finish", answer);
  location.reload();
}

/** Adds a way to sign out to the sign-in form, if the browser's session still opens private apps. */
export async function offerSignOut() {
  const place = document.querySelector("form.sign-in .visitor");
  const visitor = await fetchJson("POST", "/api/visit", {}).catch(() => null);
  if (!visitor || !(place instanceof HTMLElement)) return;
  render(place, [
    h("p", { class: "muted break" }, `This browser can still open private apps as ${visitor.user}.`),
    h("button", { class: "button", type: "button", onclick: signOut }, "Sign out"),
  ]);
  place.hidden = false;
}

/** Shows who is signed in, which is all that a guest can see here. Returns false if nobody is. */
export async function showVisitor() {
  const visitor = await fetchJson("POST", "/api/visit", {}).catch(() => null);
  // A user with a role gets here from the web UI only with an idle session, so she needs the form.
  if (!visitor || (visitor.has_role && location.pathname !== "/sign-in")) return false;
  render(document.getElementById("main"), [
    h(
      "div",
      { class: "sign-in card" },
      h("h1", { class: "break" }, `Signed in as ${visitor.user}`),
      h("p", {}, "You can now open your private apps at their own addresses."),
      location.pathname === "/sign-in" ? h("a", { href: "/" }, "Web UI") : h("p", { class: "muted" }, "The web UI needs a role, which you do not have."),
      h("button", { class: "button", onclick: signOut }, "Sign out"),
    ),
  ]);
  return true;
}
