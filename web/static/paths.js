// The paths between nodes, as web/nodes.py describes them.

import { h } from "./dom.js";
import { badge, listTable, nodeLink, withCode } from "./parts.js";
import { Poll } from "./poll.js";
import { View } from "./view.js";

const POLL_INTERVAL = 3000; // milliseconds
const TONES = { direct: "good", relayed: "busy", unknown: "idle", down: "bad" };

function pathRow(path) {
  return h(
    "tr",
    { key: path.ends.join() },
    h("td", {}, nodeLink(path.ends[0]), " and ", nodeLink(path.ends[1])),
    h("td", { "data-label": "Path" }, badge({ tone: TONES[path.state], label: path.route })),
    h("td", { "data-label": "Encrypted" }, path.encrypted ? "yes" : "no"),
    h("td", {}, path.cause, path.advice && h("p", { class: "muted" }, withCode(path.advice))),
  );
}

/** Shows all paths of the node in its `node` attribute, or without one, the cluster's paths that are not direct. */
class NodePaths extends View {
  #poll;

  opened() {
    this.#poll = new Poll(this, `/api/paths?node=${encodeURIComponent(this.getAttribute("node") ?? "")}`, () => POLL_INTERVAL);
    this.#poll.refresh();
  }

  closed() {
    this.#poll.stop();
  }

  render() {
    const { title = "Paths", paths = [], notes = [] } = this.#poll.value;
    return [
      h("h2", {}, title),
      paths.length > 0 && listTable(["Between", "Path", "Encrypted", "Cause"], paths.map(pathRow), { key: "paths" }),
      notes.map((note) => h("p", { class: "muted small above", key: note }, withCode(`${note}.`))),
    ];
  }
}

customElements.define("node-paths", NodePaths);

export function pathsCard(nodeId = "") {
  return h("section", { class: nodeId ? "card" : "card above", key: `paths ${nodeId}`, "aria-label": "Paths" }, h("node-paths", { own: true, node: nodeId }));
}
