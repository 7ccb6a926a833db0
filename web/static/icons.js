// Line icons on a 24 by 24 grid.

import { h } from "./dom.js";

const PATHS = {
  overview: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  stacks: "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 17l9 5 9-5",
  logs: "M4 6h16M4 10h10M4 14h16M4 18h7",
  deploy: "M12 16V4M7 9l5-5 5 5M4 15v5h16v-5",
  shell: "M4 5h16v14H4zM7.5 9.5l3 2.5-3 2.5M12.5 15h4",
  events: "M12 3a9 9 0 1 0 9 9M12 7v5l3.5 2",
  nodes: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.01M7.5 17h.01M11 7h5M11 17h5",
  domains: "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18zM3 12h18M12 3c-5 5-5 13 0 18M12 3c5 5 5 13 0 18",
  networks: "M12 4v5M6 20v-4h12v4M12 9v7M9.5 4h5M3.5 20h5M15.5 20h5",
  volumes: "M4 6.5C4 4.6 7.6 3 12 3s8 1.6 8 3.5S16.4 10 12 10 4 8.4 4 6.5zM4 6.5v11C4 19.4 7.6 21 12 21s8-1.6 8-3.5v-11M4 12c0 1.9 3.6 3.5 8 3.5s8-1.6 8-3.5",
  secrets: "M14.5 9.5a5 5 0 1 0-4.7 5L12 12.3h2.5v2.5H17v2.5h3.5V14zM8.5 8.5h.01",
  users: "M9 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7zM2.5 20c0-3.6 2.9-6 6.5-6s6.5 2.4 6.5 6M16 4.3a3.5 3.5 0 0 1 0 6.4M18 14.5c2.1.8 3.5 2.8 3.5 5.5",
  more: "M4 12a1 1 0 1 0 2 0 1 1 0 1 0-2 0M11 12a1 1 0 1 0 2 0 1 1 0 1 0-2 0M18 12a1 1 0 1 0 2 0 1 1 0 1 0-2 0",
  find: "M10.5 17a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13zM15.3 15.3L20 20",
  sun: "M12 16a4 4 0 1 0 0-8 4 4 0 0 0 0 8zM12 2.5v2M12 19.5v2M2.5 12h2M19.5 12h2M5.3 5.3l1.4 1.4M17.3 17.3l1.4 1.4M5.3 18.7l1.4-1.4M17.3 6.7l1.4-1.4",
  moon: "M20 14.5A8.5 8.5 0 0 1 9.5 4a8.5 8.5 0 1 0 10.5 10.5z",
  restart: "M20 12a8 8 0 1 1-2.5-5.8M20 3v5h-5",
  back: "M9 5l-5 5 5 5M4 10h10a6 6 0 0 1 0 12h-3",
  stop: "M6 6h12v12H6z",
  start: "M7 4.5l12 7.5-12 7.5z",
  remove: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5",
  copy: "M8 8h12v12H8zM16 8V4H4v12h4",
  link: "M14 4h6v6M20 4l-9 9M18 14v6H4V6h6",
  warn: "M12 3.5L22 20H2zM12 10v4.5M12 17.3h.01",
  good: "M4.5 12.5l5 5 10-11",
  plus: "M12 5v14M5 12h14",
  minus: "M5 12h14",
  scale: "M8 9l4-4.5 4 4.5M8 15l4 4.5 4-4.5",
  image: "M4 5h16v14H4zM4 16l5-5 4 4 2.5-2.5L20 17M15 9h.01",
  edit: "M4 20l1-5L16 4l4 4L9 19zM13.5 6.5l4 4",
  leave: "M14 4h6v16h-6M10 8l-4 4 4 4M6 12h10",
};

/** Returns a decorative icon, hidden from screen readers. */
export function icon(name) {
  return h("svg", { viewBox: "0 0 24 24", class: `icon icon-${name}`, "aria-hidden": "true" }, h("path", { d: PATHS[name] ?? PATHS.more }));
}
