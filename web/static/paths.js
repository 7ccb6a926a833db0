// The paths between nodes, as web/routes/nodes.py describes them.

import { h, withCode } from "./dom.js";
import { badge, errorLine, listTable, nodeLink } from "./parts.js";
import { read } from "./store.js";

const TONES = { direct: "good", relayed: "busy", unknown: "idle", down: "bad" };

function pathRow(path) {
  return h(
    "tr",
    { key: path.ends.join() },
    h("td", {}, nodeLink(path.ends[0]), " and ", nodeLink(path.ends[1])),
    h("td", { "data-label": "Path" }, badge({ tone: TONES[path.state], label: path.route })),
    h("td", { "data-label": "Encrypted" }, path.encrypted ? "yes" : "no"),
    h("td", {}, withCode(path.cause), path.advice && h("p", { class: "muted" }, withCode(path.advice))),
  );
}

/** Shows all paths of a node, or without one, the cluster's paths that are not direct. */
export function pathsCard(nodeId = "") {
  const { value, error } = read(`/api/paths?node=${nodeId}`);
  const { title = "Paths", paths = [], notes = [] } = (!error && value) || {};
  return h(
    "section",
    { class: nodeId ? "card" : "card above", key: `paths ${nodeId}`, "aria-label": "Paths" },
    h("h2", {}, title),
    errorLine(error),
    paths.length > 0 && listTable(["Between", "Path", "Encrypted", "Cause"], paths.map(pathRow), { key: "paths" }),
    notes.map((note) => h("p", { class: "muted small above", key: note }, withCode(`${note}.`))),
  );
}
