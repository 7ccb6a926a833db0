// The Users view, for administrators.

import { act, fetchJson, posting } from "./api.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { confirm, form } from "./notices.js";
import { empty, listTable, since } from "./parts.js";
import { roleFields, withRoles } from "./role-fields.js";
import { session } from "./session.js";
import { View } from "./view.js";

const PASSWORD = { name: "password", label: "Password", type: "password", hint: "At least 15 characters." };

customElements.define(
  "view-users",
  class extends View {
    #users = null;
    #error = "";

    opened() {
      this.#load();
    }

    async #load() {
      try {
        this.#users = await fetchJson("GET", "/api/users");
      } catch (error) {
        this.#error = error.message;
      }
      this.update();
    }

    async #reloadAfter(work) {
      if (await work) await this.#load();
    }

    render() {
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Users"), h("button", { class: "button primary", onclick: () => this.#create() }, icon("plus"), "New user")),
        this.#error && h("p", { class: "bad-text" }, this.#error),
        this.#users?.length === 0 && empty("There are no users yet.", h("p", { class: "muted" }, "The command line on a manager, and any context without a user, has full access.")),
        this.#users?.length > 0 && this.#list(),
      ];
    }

    #list() {
      const table = listTable(["Name", "Roles", "Created"], this.#users.map((user) => this.#row(user)), { actions: true });
      return h("section", { class: "card", "aria-label": "Users" }, table);
    }

    #row({ name, roles, created_at, sso }) {
      const tool = (title, iconName, work) => h("button", { class: "round", title, "aria-label": `${title}: ${name}`, onclick: () => this.#reloadAfter(work()) }, icon(iconName));
      return h(
        "tr",
        { key: name },
        h("td", { class: "break" }, h("strong", {}, name), sso && h("span", { class: "muted" }, " (single sign-on)")),
        h("td", { "data-label": "Roles", class: "break" }, roles),
        h("td", { "data-label": "Created", class: "muted nowrap" }, since(created_at), " ago"),
        h("td", { class: "end" }, h("span", { class: "tools" }, !sso && tool("Change roles", "users", () => change(name, roles)), !sso && name !== session.user?.name && tool("Set password", "secrets", () => reset(name)), tool("Remove", "remove", () => remove(name)))),
      );
    }

    async #create() {
      const fields = [{ name: "name", label: "Name", required: true }, ...roleFields("viewer"), { ...PASSWORD, hint: "At least 15 characters. Without a password, the user can use only the command line." }];
      await this.#reloadAfter(form("New user", fields, { yes: "Create", submit: withRoles(posting("/api/users", ({ name }) => `Created ${name}.`, { create: true })) }));
    }
  },
);

function change(name, roles) {
  const submit = withRoles(posting("/api/users", () => `Saved the roles of ${name}.`, { name }));
  return form(`Roles of ${name}`, roleFields(roles), { text: "Changes apply immediately, including to open sessions.", submit });
}

function reset(name) {
  const submit = posting("/api/password", () => `Changed the password of ${name}.`, { name });
  return form(`Set the password of ${name}`, [{ ...PASSWORD, required: true }], { text: "This signs the user out everywhere.", submit });
}

async function remove(name) {
  const yes = await confirm(`Remove ${name}?`, { text: "Their contexts and sessions stop working immediately.", yes: "Remove", danger: true });
  return yes && act("DELETE", `/api/users/${encodeURIComponent(name)}`, undefined, `Removed ${name}.`);
}

/** Changes the user's own password, which ends all of their sessions. Returns whether it was changed. */
export async function ownPassword() {
  const fields = [{ name: "current", label: "Current password", type: "password", required: true }, { ...PASSWORD, label: "New password", required: true }];
  return Boolean(await form("Change your password", fields, { text: "You will have to sign in again.", submit: posting("/api/password") }));
}
