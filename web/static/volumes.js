// Volumes: on which node their data are, how large they are, and who has them.

import { act, ask } from "./api.js";
import { cluster, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { confirm, fail, form } from "./notices.js";
import { badge, empty, linkTo, nodeLink, since, size, stackOf, stateOfNode } from "./parts.js";
import { go, title } from "./router.js";
import { may } from "./session.js";
import { View } from "./view.js";

const SLOT_OF = "pyswarm.slot-of";

function users(volume) {
  const names = new Set([volume.spec.name, volume.spec.labels?.[SLOT_OF]]);
  return cluster.all("service").filter((service) => (service.spec.task?.container?.mounts ?? []).some((mount) => (mount.type ?? "volume") === "volume" && names.has(mount.source)));
}

function about(copy) {
  const said = [copy.size !== null && size(copy.size), copy.use].filter(Boolean).join(", ") || "size not known yet";
  return copy.use && copy.copied_at ? [`${said} of `, since(copy.copied_at), " ago"] : said;
}

customElements.define(
  "view-volumes",
  class extends View {
    watches = ["volume", "service", "node", "said"];
    ticks = true;
    #copies = null; // as the nodes told when it was opened
    #asked = "";

    #ask() {
      const version = `${cluster.version("volume")} ${cluster.all("node").map(stateOfNode)}`;
      if (this.#asked === version || !cluster.synced) return;
      this.#asked = version;
      ask("GET", "/api/volumes/copies").then(
        (found) => {
          this.#copies = found.copies;
          this.update();
        },
        () => (this.#copies = []),
      );
    }

    render() {
      this.#ask();
      const [name] = this.route.parts;
      title(name ?? "Volumes");
      const volumes = cluster.all("volume").filter((each) => name === undefined || each.spec.name === name);
      if (name !== undefined && volumes.length === 0) return [h("h1", {}, name), cluster.synced && empty(`There is no volume called ${name} (any more).`, h("p", {}, h("a", { href: "/volumes" }, "All volumes")))];
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, name ?? "Volumes"), name !== undefined && h("a", { class: "button quiet", href: "/volumes" }, "All volumes")),
        volumes.length === 0 && cluster.synced && empty("There are none."),
        volumes.length > 0 &&
          h(
            "section",
            { class: "card", "aria-label": "Volumes" },
            h(
              "table",
              { class: "list folds" },
              h("thead", {}, h("tr", {}, ["Volume", "Data", "Used by", "Last written"].map((each) => h("th", { scope: "col" }, each)), h("th", {}, h("span", { class: "visually-hidden" }, "Actions")))),
              h("tbody", {}, volumes.map((volume) => this.#row(volume))),
            ),
          ),
      ];
    }

    #row(volume) {
      const copies = (this.#copies ?? []).filter((each) => each.volume === volume.spec.name);
      const last = copies.reduce((a, b) => (b.written_at > (a?.written_at ?? 0) ? b : a), null);
      const stack = stackOf(volume);
      return h(
        "tr",
        { key: volume.id },
        h("td", {}, h("a", { class: "strong break", href: linkTo.volume(volume) }, volume.spec.name), stack && h("p", { class: "small" }, h("a", { href: linkTo.stack(stack) }, stack))),
        h("td", { "data-label": "Data" }, h("div", {}, this.#place(volume, copies))),
        h("td", { "data-label": "Used by" }, h("div", {}, users(volume).map((service) => h("p", { key: service.id }, h("a", { href: linkTo.service(service) }, service.spec.name))))),
        h("td", { "data-label": "Last written", class: "muted" }, last?.open ? `by ${last.writer}, which runs` : last?.written_at ? h("span", {}, since(last.written_at), ` ago by ${last.writer}`) : ""),
        h(
          "td",
          { class: "end" },
          may("operator") &&
            h(
              "span",
              { class: "tools" },
              volume.node_id && !volume.move && h("button", { class: "round", title: "Move to another node", "aria-label": `Move ${volume.spec.name} to another node`, onclick: () => move(volume) }, icon("leave")),
              h("button", { class: "round", title: "Remove", "aria-label": `Remove ${volume.spec.name}`, onclick: () => remove(volume, copies) }, icon("remove")),
            ),
        ),
      );
    }

    #place(volume, copies) {
      const rows = copies.map((copy) => h("p", { key: copy.node }, nodeLink(copy.node), " ", h("span", { class: "muted" }, about(copy))));
      if (rows.length === 0) rows.push(volume.node_id ? h("p", {}, nodeLink(volume.node_id), this.#copies === null ? h("span", { class: "muted" }, " …") : "") : h("p", { class: "muted" }, "nowhere yet"));
      if (volume.move) rows.push(h("p", { key: "move" }, badge({ tone: volume.move.error ? "bad" : "busy", word: `to ${nameOf(cluster.get("node", volume.move.to))}: ${volume.move.phase ?? "copying"}` })));
      if (volume.trouble) rows.push(h("p", { key: "trouble", class: "bad-text small" }, volume.trouble));
      if (volume.backups?.at) rows.push(h("p", { key: "backup", class: "muted" }, "backed up ", since(volume.backups.at), " ago"));
      if (volume.started_from) rows.push(h("p", { key: "failover", class: "muted" }, `went on from a copy of ${new Date(volume.started_from * 1000).toLocaleString()}`));
      const { trouble } = cluster.said("volume", volume.id);
      if (trouble) rows.push(h("p", { key: "failing", class: "bad-text small" }, trouble.said[0]));
      return rows;
    }
  },
);

async function move(volume) {
  const nodes = cluster.all("node").filter((node) => node.id !== volume.node_id && stateOfNode(node) === "ready");
  if (nodes.length === 0) return fail("There is no other node that is ready.");
  const given = await form(`Move ${volume.spec.name}`, [{ name: "node", label: "To", value: nodes[0].id, options: nodes.map((node) => ({ value: node.id, label: nameOf(node) })) }], {
    text: "Its data are copied while its services run; these stop for the rest alone, and start on the other node.",
    yes: "Move",
  });
  if (given) await act("POST", `/api/volumes/${volume.id}/move`, given, `${volume.spec.name} is on its way.`);
}

async function remove(volume, copies) {
  const data = copies.reduce((sum, copy) => sum + (copy.size ?? 0), 0);
  const yes = await confirm(`Remove ${volume.spec.name} and its data?`, { text: `${data ? `${size(data)} are lost` : "What is in it is lost"}, on every node. There is no way back.`, yes: "Remove for good", danger: true });
  if (yes && (await act("DELETE", `/api/volumes/${volume.id}`, undefined, `${volume.spec.name} is removed.`))) go("/volumes");
}
