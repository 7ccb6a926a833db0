// The signed-in user.

import { cluster } from "./cluster.js";

const RANK = { viewer: 0, deployer: 1, operator: 2, admin: 3 };

export const session = { user: null, cluster: {}, node: "", version: "", auth: "token" };

/** Returns whether the user has at least this role for some stack. It only hides controls: the managers enforce permissions. */
export function may(role) {
  return session.user !== null && RANK[session.user.role] >= RANK[role];
}

/** Returns whether the user may change a stack, or with "" what is in none. A role for a stack covers its previews. */
export const mayOperate = (stack) => mayFor("operator", stack);

/** Returns whether the user may roll a stack back, cancel its release or copy it. */
export const mayDeploy = (stack) => mayFor("deployer", stack);

function mayFor(role, stack) {
  const { stacks = [] } = session.user ?? {};
  return may(role) && (stacks.length === 0 || stacks.includes(stack) || stacks.includes(cluster.get("stack", stack)?.preview?.of));
}

let isEnding = false;
let endReason = "Your session has ended.";

// This listener is the first, so no other can keep the page of an ended session open.
addEventListener("beforeunload", (event) => isEnding && event.stopImmediatePropagation(), { capture: true });

/** Loads the page anew, so that no data, dialog or draft outlives a session or a role. */
export function startOver() {
  if (isEnding) return;
  isEnding = document.body.hidden = true;
  sessionStorage.setItem("ended", endReason);
  location.reload();
}

/** Makes a write that ends the session. The sign-in page gives `reason`, also if another request notices the end first. */
export async function endSessionBy(write, reason) {
  const usual = endReason;
  endReason = reason;
  try {
    await write();
    startOver();
  } finally {
    endReason = usual;
  }
}

/** Returns, once, why the previous session ended. */
export function takeEndReason() {
  const reason = sessionStorage.getItem("ended") ?? "";
  sessionStorage.removeItem("ended");
  return reason;
}
