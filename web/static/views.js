// The views, in menu order. A view's module is loaded when it is first opened.
// `key`: its shortcut after `g`. `main`: on a phone it is in the bottom bar, not under More. `needs`: the required role.
// `css`: it has a style sheet of its own. `shares`: the name of one that it has in common with other views.

export const views = [
  { path: "/", title: "Overview", icon: "overview", tag: "view-overview", module: "./overview.js", css: true, menu: true, main: true, key: "o" },
  { path: "/stacks", title: "Stacks", icon: "stacks", tag: "view-stacks", module: "./stacks.js", shares: "changes", menu: true, main: true, key: "s" },
  { path: "/history", title: "History", icon: "stacks", tag: "view-history", module: "./history.js", css: true, shares: "changes" },
  { path: "/services", title: "Service", icon: "stacks", tag: "view-service", module: "./service.js", shares: "changes" },
  { path: "/tasks", title: "Task", icon: "stacks", tag: "view-task", module: "./task.js" },
  { path: "/logs", title: "Logs", icon: "logs", tag: "view-logs", module: "./logs.js", menu: true, main: true, css: true, key: "l" },
  { path: "/deploy", title: "Deploy", icon: "deploy", tag: "view-deploy", module: "./deploy.js", menu: true, css: true, shares: "changes", needs: "operator", key: "d" },
  { path: "/events", title: "Events", icon: "events", tag: "view-events", module: "./events.js", menu: true, css: true, key: "e" },
  { path: "/shell", title: "Shell", icon: "shell", tag: "view-shell", module: "./shell.js", menu: true, css: true, needs: "operator", key: "t" },
  { path: "/nodes", title: "Nodes", icon: "nodes", tag: "view-nodes", module: "./nodes.js", menu: true, key: "n" },
  { path: "/domains", title: "Domains", icon: "domains", tag: "view-domains", module: "./domains.js", menu: true, key: "m" },
  { path: "/networks", title: "Networks", icon: "networks", tag: "view-networks", module: "./networks.js", menu: true, key: "w" },
  { path: "/volumes", title: "Volumes and backups", icon: "volumes", tag: "view-volumes", module: "./volumes.js", menu: true, key: "v" },
  { path: "/images", title: "Images", icon: "image", tag: "view-images", module: "./images.js", menu: true, key: "i" },
  { path: "/secrets", title: "Secrets and configs", icon: "secrets", tag: "view-secrets", module: "./secrets.js", menu: true, key: "c" },
  { path: "/users", alias: "/people", title: "Users", icon: "users", tag: "view-users", module: "./users.js", menu: true, needs: "admin", key: "p" },
];
