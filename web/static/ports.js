// Links to a service's published ports.

import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { stateOfNode } from "./parts.js";

const SECURE = new Set([443, 8443, 9443]);

/** Returns the address of the first ready node. */
function address() {
  const node = cluster.all("node").find((each) => stateOfNode(each) === "ready" && each.status.addr);
  const found = node?.status.addr ?? location.hostname;
  return found.includes(":") ? `[${found}]` : found;
}

export function portLinks(service) {
  const ports = service.endpoint?.ports ?? [];
  return ports.map((port) => {
    const number = port.published_port ?? 0;
    const text = `:${number}`;
    const tooltip = `to ${port.target_port}/${port.protocol ?? "tcp"}${port.publish_mode === "host" ? ", only on nodes that run a task" : ""}`;
    if ((port.protocol ?? "tcp") !== "tcp") return h("span", { key: text, title: tooltip }, `${text}/${port.protocol} `);
    const scheme = SECURE.has(number) || port.target_port === 443 ? "https" : "http";
    return h("a", { key: text, class: "port-link", href: `${scheme}://${address()}:${number}/`, target: "_blank", rel: "noreferrer", title: tooltip }, text);
  });
}
