// The sign-in form of the web UI that managers serve.

import { fetchJson } from "./api.js";
import { h } from "./dom.js";
import { appHost, offerProvider, offerSignOut } from "./visits.js";

/** Returns the form. `reason` explains why it is shown; `onSignIn` is called after a successful sign-in. */
export function signIn(reason, onSignIn) {
  async function submit(event) {
    event.preventDefault();
    const form = event.target;
    const button = form.querySelector("button[type=submit]");
    const status = form.querySelector("[role=alert]");
    button.disabled = true;
    status.textContent = "";
    try {
      await fetchJson("POST", "/api/session", { name: form.elements.name.value, password: form.elements.password.value });
    } catch (error) {
      button.disabled = false;
      status.textContent = error.message[0].toUpperCase() + error.message.slice(1);
      form.elements.password.value = "";
      form.elements.password.focus();
      return;
    }
    await onSignIn();
  }
  queueMicrotask(() => document.querySelector("form.sign-in input")?.focus());
  queueMicrotask(offerProvider);
  queueMicrotask(offerSignOut);
  return [
    h(
      "form",
      { class: "sign-in card", onsubmit: submit },
      h("h1", {}, "Sign in"),
      appHost() && h("p", { class: "muted break" }, `to continue to ${appHost()}`),
      h("p", { class: "bad-text", role: "alert" }, reason || ""),
      h("div", { class: "provider", hidden: true }),
      h("label", { class: "field" }, h("span", {}, "User name"), h("input", { name: "name", autocomplete: "username", autocapitalize: "none", spellcheck: "false", required: true })),
      h("label", { class: "field" }, h("span", {}, "Password"), h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
      h("button", { class: "button primary", type: "submit" }, "Sign in"),
      h("div", { class: "visitor", hidden: true }),
    ),
  ];
}
