// The Users view, for administrators.

import { fetchJson, posting } from "./api.js";
import { h } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { empty, errorLine, listTable, since } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { roleFields, withRoles } from "./role-fields.js";
import { endSessionBy, session } from "./session.js";
import { read } from "./store.js";
import { View } from "./view.js";

const PASSWORD = { name: "password", label: "Password", type: "password", hint: "At least 15 characters." };

const readUsers = () => read("/api/users");

customElements.define(
  "view-users",
  class extends View {
    render() {
      const { value: users, error } = readUsers();
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Users"), h("button", { class: "button primary", onclick: create }, icon("plus"), "New user")),
        errorLine(error),
        users?.length === 0 && empty("There are no users yet.", h("p", { class: "muted" }, "The command line on a manager, and any context without a user, has full access.")),
        users?.length > 0 && h("section", { class: "card", "aria-label": "Users" }, listTable(["Name", "Roles", "Created"], users.map(row), { actions: true })),
      ];
    }
  },
);

function row({ name, roles, created_at, sso }) {
  const tool = (title, iconName, action) => h("button", { class: "round", title, "aria-label": `${title}: ${name}`, onclick: () => action(name) }, icon(iconName));
  return h(
    "tr",
    { key: name },
    h("td", { class: "break" }, h("strong", {}, name), sso && h("span", { class: "muted" }, " (single sign-on)")),
    h("td", { "data-label": "Roles", class: "break" }, roles),
    h("td", { "data-label": "Created", class: "muted nowrap" }, since(created_at), " ago"),
    h("td", { class: "end" }, h("span", { class: "tools" }, !sso && tool("Change roles", "users", change), !sso && name !== session.user?.name && tool("Set password", "secrets", reset), tool("Remove", "remove", remove))),
  );
}

function create() {
  const fields = [{ name: "name", label: "Name", required: true }, ...roleFields("viewer"), { ...PASSWORD, hint: "At least 15 characters. Without a password, the user can use only the command line." }];
  return form("New user", fields, { yes: "Create", submit: withRoles(posting("/api/users", ({ name }) => `Created ${name}.`, { create: true })) });
}

function change(name) {
  const subject = () => {
    const user = readUsers().value?.find((each) => each.name === name);
    return user && { version: user.roles, fields: roleFields(user.roles) };
  };
  return form(`Roles of ${name}`, subject, { text: "Changes apply immediately, including to open sessions.", submit: withRoles(posting("/api/users", () => `Saved the roles of ${name}.`, { name })) });
}

function reset(name) {
  const submit = posting("/api/password", () => `Changed the password of ${name}.`, { name });
  return form(`Set the password of ${name}`, [{ ...PASSWORD, required: true }], { text: "This signs the user out everywhere.", submit });
}

const remove = (name) => confirmPlan(`Remove ${name}?`, "DELETE", `/api/users/${encodeURIComponent(name)}`, { yes: "Remove", done: `Removed ${name}.` });

export function changeOwnPassword() {
  const fields = [{ name: "current", label: "Current password", type: "password", required: true }, { ...PASSWORD, label: "New password", required: true }];
  const submit = (values) => endSessionBy(() => fetchJson("POST", "/api/password", values), "Your password was changed. Sign in again.");
  return form("Change your password", fields, { text: "You will have to sign in again.", submit });
}
