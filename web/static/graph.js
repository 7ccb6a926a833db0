// The dependency graph. Each service is in a column to the right of its dependencies.

import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { badge, conditionOfService, linkTo, shortName } from "./parts.js";

const WIDTH = 190;
const HEIGHT = 58;
const COLUMN_GAP = 62;
const ROW_GAP = 16;
const CONDITION_LABELS = { service_healthy: "healthy", service_completed_successfully: "completed", service_started: "started" };

/** Returns null if no service has a dependency. */
export function graph(services) {
  const byName = new Map(services.map((each) => [each.spec.name, each]));
  const edges = services.flatMap((to) => (to.spec.depends_on ?? []).filter((dep) => byName.has(dep.service)).map((dep) => ({ from: byName.get(dep.service), to, how: dep.condition ?? "service_started" })));
  if (edges.length === 0) return null;
  const positions = arrange(services, edges);
  const drawn = edges.filter((edge) => !edges.some((first) => first.from === edge.from && first.to !== edge.to && hasPath(first.to, edge.to, edges, new Set())));
  const columns = Math.max(...[...positions.values()].map((position) => position.column)) + 1;
  const rows = Math.max(...[...positions.values()].map((position) => position.row)) + 1;
  const width = columns * WIDTH + (columns - 1) * COLUMN_GAP;
  const height = rows * HEIGHT + (rows - 1) * ROW_GAP;
  const x = (service) => positions.get(service).column * (WIDTH + COLUMN_GAP);
  const y = (service) => positions.get(service).row * (HEIGHT + ROW_GAP);
  const needs = (service) => edges.filter((edge) => edge.to === service).map((edge) => shortName(edge.from));
  return h(
    "div",
    { class: "scroll", tabindex: "0", role: "group", "aria-label": "Dependencies" },
    h(
      "div",
      { class: "graph", style: { "--width": `${width}px`, "--height": `${height}px` } },
      h(
        "svg",
        { viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" },
        drawn.map(({ from, to, how }) => {
          const [x1, y1, x2, y2] = [x(from) + WIDTH, y(from) + HEIGHT / 2, x(to), y(to) + HEIGHT / 2];
          const bend = COLUMN_GAP / 2;
          return h("path", { key: `${from.id} ${to.id}`, class: how, d: `M${x1} ${y1}C${x1 + bend} ${y1} ${x2 - bend} ${y2} ${x2 - 7} ${y2}M${x2 - 7} ${y2 - 4}l6 4l-6 4` });
        }),
      ),
      [...positions.keys()].map((service) =>
        h(
          "a",
          {
            key: service.id,
            class: `box ${conditionOfService(service).tone}`,
            href: linkTo.service(service),
            style: { left: `${x(service)}px`, top: `${y(service)}px` },
            title: (service.spec.depends_on ?? []).map((dep) => `depends on ${dep.service} (${CONDITION_LABELS[dep.condition] ?? "started"})`).join("\n") || undefined,
          },
          h("strong", { class: "cut" }, shortName(service)),
          badge(conditionOfService(service)),
          needs(service).length > 0 && h("span", { class: "needs muted small break" }, `Depends on ${needs(service).join(", ")}`),
        ),
      ),
    ),
  );
}

/** Returns whether `to` depends on `from` indirectly, which makes a direct edge redundant. */
function hasPath(from, to, edges, seen) {
  if (from === to) return true;
  if (seen.has(from)) return false;
  seen.add(from);
  return edges.some((edge) => edge.from === from && hasPath(edge.to, to, edges, seen));
}

/** Returns each service's column and row. Rows follow those of its dependencies, so that few edges cross. */
function arrange(services, edges) {
  const depth = new Map();
  const depthOf = (service, seen) => {
    if (depth.has(service)) return depth.get(service);
    if (seen.has(service)) return 0; // a cycle, which deploys reject
    seen.add(service);
    const found = edges.filter((edge) => edge.to === service).map((edge) => depthOf(edge.from, seen) + 1);
    depth.set(service, Math.max(0, ...found));
    return depth.get(service);
  };
  for (const service of services) depthOf(service, new Set());
  const positions = new Map();
  const columns = Math.max(...depth.values()) + 1;
  for (let column = 0; column < columns; column++) {
    const weight = (service) => {
      const rows = edges.filter((edge) => edge.to === service && positions.has(edge.from)).map((edge) => positions.get(edge.from).row);
      return rows.length ? rows.reduce((a, b) => a + b) / rows.length : 99;
    };
    services
      .filter((service) => depth.get(service) === column)
      .map((service) => [weight(service), service])
      .sort(([a, one], [b, other]) => a - b || cluster.all("service").indexOf(one) - cluster.all("service").indexOf(other))
      .forEach(([, service], row) => positions.set(service, { column, row }));
  }
  return positions;
}
