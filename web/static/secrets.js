// The view of secrets and configs. The server never sends a secret's content.

import { act, posting } from "./api.js";
import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { confirm, dialog, form } from "./notices.js";
import { empty, linkTo, listTable, since, stackOf } from "./parts.js";
import { may } from "./session.js";
import { View } from "./view.js";

const KINDS = { secret: { title: "Secrets", path: "/api/secrets", none: "There are no secrets." }, config: { title: "Configs", path: "/api/configs", none: "There are no configs." } };

function servicesUsing(kind, object) {
  return cluster.all("service").filter((service) => (service.spec.task?.container?.[`${kind}s`] ?? []).some((each) => each.source_id === object.id || each.source_name === object.spec.name));
}

customElements.define(
  "view-secrets",
  class extends View {
    watches = ["secret", "config", "service"];
    ticks = true;

    render() {
      const name = this.route.query.get("name");
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Secrets and configs"), name && h("a", { class: "button quiet", href: "/secrets" }, "Show all")),
        h("div", { class: "stack" }, Object.keys(KINDS).map((kind) => this.#list(kind, name))),
      ];
    }

    #list(kind, name) {
      const all = cluster.all(kind).filter((each) => !name || each.spec.name === name);
      if (name && all.length === 0) return null;
      return h(
        "section",
        { class: "card", key: kind, "aria-label": KINDS[kind].title },
        h("div", { class: "row" }, h("h2", { class: "grow" }, KINDS[kind].title), may("operator") && h("button", { class: kind === "secret" ? "button primary" : "button", onclick: () => create(kind) }, icon("plus"), kind === "secret" ? "New secret" : "New config")),
        all.length === 0
          ? h("p", { class: "muted" }, KINDS[kind].none)
          : listTable(["Name", "Stack", "Used by", "Created"], all.map((object) => this.#row(kind, object)), { actions: true }),
      );
    }

    #row(kind, object) {
      const stack = stackOf(object);
      return h(
        "tr",
        { key: object.id },
        h("td", { class: "break" }, kind === "config" ? h("button", { class: "link strong", onclick: () => show(object) }, object.spec.name) : h("strong", {}, object.spec.name)),
        h("td", { "data-label": "Stack" }, stack && h("a", { href: linkTo.stack(stack) }, stack)),
        h("td", { "data-label": "Used by" }, h("div", {}, servicesUsing(kind, object).map((service) => h("p", { key: service.id }, h("a", { href: linkTo.service(service) }, service.spec.name))))),
        h("td", { "data-label": "Created", class: "muted nowrap" }, object.meta?.created_at && h("span", {}, since(object.meta.created_at), " ago")),
        h("td", { class: "end" }, may("operator") && h("span", { class: "tools" }, h("button", { class: "round", title: "Remove", "aria-label": `Remove ${object.spec.name}`, onclick: () => remove(kind, object) }, icon("remove")))),
      );
    }
  },
);

async function show(config) {
  const found = await act("GET", `/api/objects/config/${config.id}`);
  if (found) await dialog(config.spec.name, () => h("pre", { tabindex: "0" }, found.spec.data ?? ""), { wide: true });
}

function create(kind) {
  return form(
    kind === "secret" ? "New secret" : "New config",
    [
      { name: "name", label: "Name", required: true },
      { name: "data", label: "Content", type: "lines" },
    ],
    { text: kind === "secret" ? "After you save it, only tasks that use the secret can read its content." : "", yes: "Create", submit: posting(KINDS[kind].path, ({ name }) => `Created ${name}.`) },
  );
}

async function remove(kind, object) {
  const yes = await confirm(`Remove ${object.spec.name}?`, { yes: "Remove", danger: true });
  if (yes) await act("DELETE", `${KINDS[kind].path}/${object.id}`, undefined, `Removed ${object.spec.name}.`);
}
