// The Images view: the images of each node, and the builds that are running.

import { act, fetchJson, socket } from "./api.js";
import { buildCard, pollBuilds } from "./builds.js";
import { byName, cluster, hostOf, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { confirm, form, notify, notifyError } from "./notices.js";
import { elapsed, empty, listTable, plural, since, size, stateOfNode } from "./parts.js";
import { go } from "./router.js";
import { may } from "./session.js";
import { View } from "./view.js";

const shortId = (image) => image.id.replace("sha256:", "").slice(0, 12);
const label = (image) => image.tags[0] ?? image.digests[0]?.split("@")[0] ?? "Untagged";

function usersOf({ containers, other_nodes: nodes }) {
  const elsewhere = nodes.length > 2 ? plural(nodes.length, "other node") : nodes.map(hostOf).sort(byName).join(" and ");
  if (containers > 0) return `${plural(containers, "container")}${elsewhere && `, and tasks on ${elsewhere}`}`;
  return elsewhere ? `Tasks on ${elsewhere}` : "Unused";
}

customElements.define(
  "view-images",
  class extends View {
    watches = ["node"];
    ticks = true;
    #nodeId = ""; // the node that #images and #error belong to
    #images = null;
    #error = "";
    #pull = null; // {text, step, began, stream}
    #builds = pollBuilds(this);
    #building = 0; // the number of builds at the last redraw

    opened() {
      this.#builds.refresh();
    }

    closed() {
      this.#pull?.stream.close();
    }

    async #load(node) {
      if (this.#nodeId !== node.id) this.#images = null;
      this.#nodeId = node.id;
      const found = await fetchJson("GET", `/api/nodes/${node.id}/images`).catch((error) => error);
      if (this.#nodeId !== node.id) return;
      [this.#images, this.#error] = found instanceof Error ? [null, found.message] : [found.sort((a, b) => byName(label(a), label(b))), ""];
      this.update();
    }

    render() {
      const nodes = cluster.all("node");
      const node = cluster.named("node", this.route.query.get("node") ?? "") ?? nodes.find((each) => stateOfNode(each) === "ready") ?? nodes[0];
      if (!node) return h("h1", {}, "Images");
      const buildEnded = this.#builds.value.length < this.#building;
      this.#building = this.#builds.value.length;
      if (node.id !== this.#nodeId || buildEnded) this.#load(node);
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
          may("operator") && [
            h("button", { class: "button destructive", onclick: () => this.#prune(node) }, icon("remove"), "Prune"),
            h("button", { class: "button primary", disabled: this.#pull !== null, onclick: () => this.#startPull(node) }, icon("plus"), "Pull"),
          ],
        ),
        h(
          "div",
          { class: "stack" },
          this.#pull && h("section", { class: "card", key: "pull", "aria-label": "Pull" }, h("div", { class: "row" }, h("strong", { class: "grow break" }, this.#pull.text), elapsed(this.#pull.began)), h("p", { class: "muted small break" }, this.#pull.step)),
          this.#builds.value.map(buildCard),
          this.#list(node),
        ),
      ];
    }

    #list(node) {
      if (this.#images === null) return h("p", { class: this.#error ? "bad-text" : "muted" }, this.#error || "Loading …");
      if (this.#images.length === 0) return empty(`${nameOf(node)} has no images.`);
      return h(
        "section",
        { class: "card", key: "images", "aria-label": `Images on ${nameOf(node)}` },
        listTable(["Image", "ID", "Created", "Size", "Used by"], this.#images.map((image) => this.#row(node, image)), { actions: true }),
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
        h("td", { class: "end" }, may("operator") && h("span", { class: "tools" }, h("button", { class: "round", title: "Remove", "aria-label": `Remove ${image.tags[0] ?? shortId(image)}`, onclick: () => this.#remove(node, image) }, icon("remove")))),
      );
    }

    async #remove(node, image) {
      const references = image.tags.length ? image.tags : [image.id];
      const name = image.tags.join(", ") || shortId(image);
      if (!(await confirm(`Remove ${name} from ${nameOf(node)}?`, { text: "If no registry or other node has this image, you will have to build it again.", yes: "Remove", danger: true }))) return;
      await act("DELETE", `/api/nodes/${node.id}/images?${new URLSearchParams(references.map((each) => ["image", each]))}`, undefined, `Removed ${name}.`);
      this.#load(node);
    }

    async #prune(node) {
      if (!(await confirm(`Prune images on ${nameOf(node)}?`, { text: "This removes the untagged images that no container uses.", yes: "Prune", danger: true }))) return;
      const found = await act("POST", `/api/nodes/${node.id}/images/prune`, {});
      if (found) notify(`Freed ${size(found.reclaimed)}.`);
      this.#load(node);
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
          this.#load(cluster.get("node", this.#nodeId) ?? node);
        },
      });
      this.#pull = { text: `Pulling ${given.image} to ${nameOf(node)}`, step: "", began: cluster.now(), stream };
      this.update();
    }
  },
);
