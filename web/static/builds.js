// The image builds that are running, each with its current step and elapsed time.

import { h } from "./dom.js";
import { plain } from "./logtext.js";
import { elapsed, nodeLink } from "./parts.js";
import { read } from "./store.js";

export const runningBuilds = () => read("/api/builds").value ?? [];

export function buildCard(build) {
  const title = `Building ${build.image || "an untagged image"}`;
  return h(
    "section",
    { class: "card", key: build.id, "aria-label": title },
    h("div", { class: "row" }, h("p", { class: "grow break" }, h("strong", {}, title), " on ", nodeLink(build.node_id)), elapsed(build.started_at)),
    h("p", { class: "mono small break" }, plain(build.step) || "Preparing the build context"),
    h("p", { class: "mono small muted break" }, plain(build.last_line)),
  );
}
