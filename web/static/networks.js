// The Networks view: networks and their attached tasks.

import { posting } from "./api.js";
import { byName, cluster, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { alive, badge, conditionOf, empty, facts, linkTo, listTable, mayChange, nodeLink, stackField, stackOf } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { go, title } from "./router.js";
import { may } from "./session.js";
import { View } from "./view.js";

const encrypted = (network) => !["false", "0", undefined].includes((network.spec.driver?.options ?? {}).encrypted?.toLowerCase());
const kindOf = (network) => [network.spec.driver?.name ?? "overlay", network.spec.ingress && "ingress", network.spec.internal && "internal", encrypted(network) && "encrypted", network.spec.attachable && "attachable"].filter(Boolean).join(", ");

/** Returns `{task, address}` for each attached task. */
function members(network) {
  return cluster
    .all("task")
    .filter(alive)
    .flatMap((task) => (task.networks ?? []).filter((each) => each.network_id === network.id).map((each) => ({ task, address: (each.addresses ?? []).map((a) => a.split("/")[0]).join(", ") })));
}

const servicesUsing = (network) => cluster.all("service").filter((service) => (service.spec.task?.networks ?? []).some((each) => each.target === network.id || each.target === network.spec.name));

customElements.define(
  "view-networks",
  class extends View {
    render() {
      const [name] = this.route.parts;
      title(name ?? "Networks");
      if (name === undefined) return this.#list();
      const network = cluster.named("network", name);
      if (!network) return [h("h1", {}, name), cluster.synced && empty(`There is no network named ${name}.`, h("p", {}, h("a", { href: "/networks" }, "All networks")))];
      return this.#detail(network);
    }

    #list() {
      const networks = cluster.all("network");
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Networks"), may("operator") && h("button", { class: "button primary", onclick: create }, icon("plus"), "New network")),
        networks.length === 0 && cluster.synced && empty("There are no networks. Deploying a stack creates its networks."),
        networks.length > 0 &&
          h(
            "section",
            { class: "card", "aria-label": "Networks" },
            listTable(
              ["Network", "Stack", "Subnet", "Services", "Type"],
              networks.map((network) =>
                h(
                  "tr",
                  { key: network.id },
                  h("td", {}, h("a", { class: "strong break", href: linkTo.network(network) }, network.spec.name)),
                  h("td", { "data-label": "Stack" }, stackOf(network) && h("a", { href: linkTo.stack(stackOf(network)) }, stackOf(network))),
                  h("td", { "data-label": "Subnet", class: "mono" }, (network.pools ?? []).map((pool) => pool.subnet).join(", ")),
                  h("td", { "data-label": "Services" }, String(servicesUsing(network).length)),
                  h("td", { "data-label": "Type", class: "muted" }, kindOf(network)),
                ),
              ),
            ),
          ),
      ];
    }

    #detail(network) {
      const found = members(network).sort((a, b) => byName(nameOf(a.task), nameOf(b.task)));
      const vips = cluster.all("service").flatMap((service) => (service.endpoint?.virtual_ips ?? []).filter((vip) => vip.network_id === network.id).map((vip) => ({ service, addr: vip.addr.split("/")[0] })));
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, network.spec.name), mayChange(network) && !network.spec.ingress && h("button", { class: "button destructive", onclick: () => remove(network) }, icon("remove"), "Remove")),
        h(
          "div",
          { class: "stack" },
          h(
            "section",
            { class: "card", "aria-label": "Details" },
            facts([
              ["Type", kindOf(network)],
              ["Stack", stackOf(network) && h("a", { href: linkTo.stack(stackOf(network)) }, stackOf(network))],
              ["Subnet", (network.pools ?? []).map((pool) => h("p", { key: pool.subnet, class: "mono" }, pool.subnet))],
              ["Services", vips.map(({ service, addr }) => h("p", { key: service.id }, h("a", { href: linkTo.service(service) }, service.spec.name), " ", h("code", {}, addr)))],
            ]),
          ),
          h(
            "section",
            { class: "card", "aria-label": "Attached tasks" },
            h("h2", {}, "Attached tasks"),
            found.length === 0
              ? h("p", { class: "muted" }, "No tasks are attached.")
              : listTable(
                  ["Task", "Address", "Node", "State"],
                  found.map(({ task, address }) =>
                    h(
                      "tr",
                      { key: task.id },
                      h("td", {}, h("a", { class: "strong break", href: linkTo.task(task) }, nameOf(task))),
                      h("td", { "data-label": "Address", class: "mono" }, address),
                      h("td", { "data-label": "Node" }, nodeLink(task.node_id)),
                      h("td", { "data-label": "State" }, badge(conditionOf(task))),
                    ),
                  ),
                ),
          ),
        ),
      ];
    }
  },
);

function create() {
  const text = "A Compose file can use it with external: true.";
  return form("New network", [{ name: "name", label: "Name", required: true }, stackField()], { text, yes: "Create", submit: posting("/api/networks", ({ name }) => `Created ${name}.`) });
}

async function remove({ id, spec }) {
  if (await confirmPlan(`Remove ${spec.name}?`, "DELETE", `/api/networks/${id}`, { yes: "Remove", done: `Removed ${spec.name}.` })) go("/networks");
}
