// The actions that fix a problem; web/views/fixes.py chooses them. The code behind a button is loaded when it is clicked.

import { go } from "./router.js";

// `kind`: the type of the object that the action applies to. `when`: whether the action is possible for that object.
export const FIXES = {
  roll_back: { label: "Roll back", needs: "operator", kind: "service", run: async (service) => (await import("./actions.js")).rollBack(service) },
  roll_back_stack: { label: "Roll back", needs: "operator", run: (_, stack) => go(`/history/${encodeURIComponent(stack)}?rollback`) },
  change_image: { label: "Change image", needs: "operator", kind: "service", run: async (service) => (await import("./actions.js")).updateImage(service) },
  open_service: { label: "Show dependency", kind: "service", run: (service) => go(`/services/${encodeURIComponent(service.spec.name)}`) },
  open_logs: { label: "Show logs", run: (_, name) => go(`/logs?of=${encodeURIComponent(name)}`) },
  open_history: { label: "Show history", run: (_, stack) => go(`/history/${encodeURIComponent(stack)}`) },
  open_nodes: { label: "Show nodes", run: () => go("/nodes") },
  open_images: { label: "Show images", run: (_, node) => go(node ? `/images?node=${node}` : "/images") },
  add_node: { label: "Add a node", needs: "admin", run: async () => (await import("./node-actions.js")).join() },
  activate_node: { label: "Activate node", needs: "admin", kind: "node", run: async (node) => (await import("./node-actions.js")).activate(node) },
  remove_node: { label: "Remove node", needs: "admin", kind: "node", run: async (node) => (await import("./node-actions.js")).removeNode(node) },
  fail_over: { label: "Start on another node", needs: "operator", kind: "volume", run: async (volume) => (await import("./volume-actions.js")).failOver(volume) },
  restore_volume: { label: "Restore backup", needs: "operator", kind: "volume", when: (volume) => volume.backups?.at, run: async (volume) => (await import("./volume-actions.js")).restore(volume) },
  move_volume: { label: "Move volume", needs: "operator", kind: "volume", run: async (volume) => (await import("./volume-actions.js")).move(volume) },
  back_up_volume: { label: "Back up now", needs: "operator", kind: "volume", run: async (volume) => (await import("./backups.js")).backUpVolume(volume) },
};
