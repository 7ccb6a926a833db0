// The current step of a node's upgrade, or why its last upgrade failed.

import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { elapsed } from "./parts.js";
import { read } from "./store.js";

const RUNNING = { installing: "Upgrading: installing the new version", trying: "Upgrading: checking that the node is healthy" };
const FAILED = { "taken back": "The last upgrade failed and was rolled back", failed: "The last upgrade failed" };

/** The agent does not answer while it restarts, so the last step stays. */
export function upgradeCard(node) {
  const { phase, text, since } = read(`/api/nodes/${node.id}/upgrade`).value ?? {};
  const card = (...content) => h("div", { class: "problem minor upgrade", key: "upgrade" }, content);
  if (phase in RUNNING) return card(icon("restart"), h("strong", { class: "grow" }, RUNNING[phase]), since && elapsed(since));
  return phase in FAILED && card(icon("warn"), h("p", { class: "grow break" }, h("strong", {}, `${FAILED[phase]}. `), withCode(text)));
}
