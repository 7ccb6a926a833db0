// The Images view: the images of each node, and the builds that are running.

import { socket } from "./api.js";
import { buildCard, runningBuilds } from "./builds.js";
import { byName, cluster, hostOf, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { notify, notifyError } from "./notices.js";
import { elapsed, empty, errorLine, listTable, plural, since, size, stateOfNode } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { go } from "./router.js";
import { may, mayOperate } from "./session.js";
import { read } from "./store.js";
import { withQuery } from "./transport.js";
import { View } from "./view.js";

const shortId = (image) => image.id.replace("sha256:", "").slice(0, 12);
const label = (image) => image.tags[0] ?? image.digests[0]?.split("@")[0] ?? "Untagged";

function usersOf({ containers, other_nodes: nodes, services = [] }) {
  const elsewhere = nodes.length > 2 ? plural(nodes.length, "other node") : nodes.map(hostOf).sort(byName).join(" and ");
  if (containers > 0) return `${plural(containers, "container")}${elsewhere && `, and tasks on ${elsewhere}`}`;
  return elsewhere ? `Tasks on ${elsewhere}` : services.join(", ") || "Unused";
}

customElements.define(
  "view-images",
  class extends View {
    #pull = null; // {text, step, began, stream}

    closed() {
      this.#pull?.stream.close();
    }

    render() {
      const nodes = cluster.all("node");
      const node = cluster.named("node", this.route.query.get("node") ?? "") ?? nodes.find((each) => stateOfNode(each) === "ready") ?? nodes[0];
      if (!node) return h("h1", {}, "Images");
      return [
        h(
          "div",
          { class: "row title" },
          h("h1", { class: "grow" }, "Images"),
          h(
            "select",
            { class: "choice", "aria-label": "Node", value: node.id, onchange: (event) => go(`/images?node=${event.target.value}`, { replace: true }) },
            nodes.map((each) => h("option", { value: each.id, key: each.id }, nameOf(each))),
          ),
          mayOperate("") && h("button", { class: "button destructive", onclick: () => prune(node) }, icon("remove"), "Prune"),
          may("operator") && h("button", { class: "button primary", disabled: this.#pull !== null, onclick: () => this.#startPull(node) }, icon("plus"), "Pull"),
        ),
        h(
          "div",
          { class: "stack" },
          this.#pull && h("section", { class: "card", key: "pull", "aria-label": "Pull" }, h("div", { class: "row" }, h("strong", { class: "grow break" }, this.#pull.text), elapsed(this.#pull.began)), h("p", { class: "muted small break" }, this.#pull.step)),
          runningBuilds().map(buildCard),
          this.#list(node),
        ),
      ];
    }

    #list(node) {
      const { value: images, error } = read(`/api/nodes/${node.id}/images`);
      if (error || !images) return errorLine(error) || h("p", { class: "muted" }, "Loading …");
      if (images.length === 0) return empty(`${nameOf(node)} has no images.`);
      return h(
        "section",
        { class: "card", key: "images", "aria-label": `Images on ${nameOf(node)}` },
        listTable(["Image", "ID", "Created", "Size", "Used by"], images.toSorted((a, b) => byName(label(a), label(b))).map((image) => this.#row(node, image)), { actions: true }),
      );
    }

    #row(node, image) {
      return h(
        "tr",
        { key: image.id },
        h("td", { class: "break" }, h("div", {}, (image.tags.length ? image.tags : [label(image)]).map((tag) => h("p", { class: "strong" }, tag)))),
        h("td", { "data-label": "ID", class: "mono" }, shortId(image)),
        h("td", { "data-label": "Created", class: "muted nowrap" }, image.created > 0 && h("span", {}, since(image.created), " ago")),
        h("td", { "data-label": "Size", class: "nowrap" }, size(image.size)),
        h("td", { "data-label": "Used by", class: "muted" }, usersOf(image)),
        h("td", { class: "end" }, mayOperate("") && h("span", { class: "tools" }, h("button", { class: "round", title: "Remove", "aria-label": `Remove ${image.tags[0] ?? shortId(image)}`, onclick: () => remove(node, image) }, icon("remove")))),
      );
    }

    async #startPull(node) {
      const given = await form(`Pull an image to ${nameOf(node)}`, [{ name: "image", label: "Image", required: true, placeholder: "nginx:1.27", hint: "The pull is anonymous. For private images, use the command line." }], { yes: "Pull" });
      if (!given) return;
      let done = false;
      const stream = socket(`/api/nodes/${node.id}/images/pull?${new URLSearchParams(given)}`, {
        message: (message) => {
          done = Boolean(message.done);
          if (done) notify(message.newer ? `Pulled ${given.image}.` : `${given.image} is up to date.`);
          else this.#pull.step = message.step;
          this.update();
        },
        closed: (reason) => {
          if (!done) notifyError(reason || `The pull of ${given.image} was interrupted.`);
          this.#pull = null;
          this.update();
        },
      });
      this.#pull = { text: `Pulling ${given.image} to ${nameOf(node)}`, step: "", began: cluster.now(), stream };
      this.update();
    }
  },
);

function remove(node, image) {
  const references = (image.tags.length ? image.tags : [image.id]).map((reference) => ["image", reference]);
  const name = image.tags.join(", ") || shortId(image);
  return confirmPlan(`Remove ${name} from ${nameOf(node)}?`, "DELETE", withQuery(`/api/nodes/${node.id}/images`, references), { yes: "Remove", done: `Removed ${name}.` });
}

const prune = (node) => confirmPlan(`Prune images on ${nameOf(node)}?`, "POST", `/api/nodes/${node.id}/images/prune`, { yes: "Prune", danger: true, done: ({ reclaimed }) => `Freed ${size(reclaimed)}.` });
