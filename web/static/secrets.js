// The view of secrets and configs. The server never sends a secret's content.

import { posting } from "./api.js";
import { cluster } from "./cluster.js";
import { inform } from "./dialog.js";
import { h } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { errorLine, linkTo, listTable, mayChange, since, stackField, stackOf } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { may } from "./session.js";
import { read } from "./store.js";
import { View } from "./view.js";

const KINDS = { secret: { title: "Secrets", path: "/api/secrets", none: "There are no secrets." }, config: { title: "Configs", path: "/api/configs", none: "There are no configs." } };

function servicesUsing(kind, object) {
  return cluster.all("service").filter((service) => (service.spec.task?.container?.[`${kind}s`] ?? []).some((each) => each.source_id === object.id || each.source_name === object.spec.name));
}

customElements.define(
  "view-secrets",
  class extends View {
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
        h("td", { class: "end" }, mayChange(object) && h("span", { class: "tools" }, h("button", { class: "round", title: "Remove", "aria-label": `Remove ${object.spec.name}`, onclick: () => remove(kind, object) }, icon("remove")))),
      );
    }
  },
);

function show(config) {
  const content = () => {
    const { value, error } = read(`/api/objects/config/${config.id}`);
    return errorLine(error) || h("pre", { tabindex: "0" }, value ? (value.spec.data ?? "") : "Loading …");
  };
  return inform(config.spec.name, content, { wide: true });
}

function create(kind) {
  return form(
    kind === "secret" ? "New secret" : "New config",
    [
      { name: "name", label: "Name", required: true },
      stackField(),
      { name: "data", label: "Content", type: "lines" },
    ],
    { text: kind === "secret" ? "After you save it, only tasks that use the secret can read its content." : "", yes: "Create", submit: posting(KINDS[kind].path, ({ name }) => `Created ${name}.`) },
  );
}

const remove = (kind, { id, spec }) => confirmPlan(`Remove ${spec.name}?`, "DELETE", `${KINDS[kind].path}/${id}`, { yes: "Remove", done: `Removed ${spec.name}.` });
