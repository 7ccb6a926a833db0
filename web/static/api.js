// Writes that need no dialog of their own. The user is asked only if the leader finds a risk.

import { dismissErrors, notify, notifyError } from "./notices.js";
import { acceptsRisks } from "./plan.js";
import { endSessionBy } from "./session.js";
import { wrote } from "./store.js";
import { openSocket, request, RequestError, withAccepted, withSeen } from "./transport.js";

const CANCELLED = "You cancelled the change.";

/** Returns the JSON response, after asking the user if the server wants that. Throws a RequestError. */
export async function fetchJson(method, path, body) {
  try {
    return await request(method, path, body);
  } catch (error) {
    if (!error.more?.unconfirmed) throw error;
    if (!(await acceptsRisks(error.more))) throw new RequestError(CANCELLED, error.status);
    return await fetchJson(method, withAccepted(path, error.more.risks), body);
  } finally {
    if (method !== "GET") wrote();
  }
}

/** Sends a request, then shows `done` or the error. Returns the response, or null on error. */
export async function act(method, path, body, done) {
  try {
    const found = await fetchJson(method, path, body);
    if (done) notify(done);
    return found;
  } catch (error) {
    notifyError(error.message);
    return null;
  }
}

export function signOut() {
  dismissErrors();
  return endSessionBy(() => request("DELETE", "/api/session"), "").catch((error) => notifyError(`You may still be signed in. Signing out failed: ${error.message}`));
}

/** Returns a `submit` function for `form`. It posts the values, merged with `more`, and then shows the server's `note` or `done(values)`. */
export function posting(path, done, more = {}) {
  return async (values, { seen } = {}) => {
    const { note } = await fetchJson("POST", withSeen(path, seen), { ...values, ...more });
    if (note || done) notify(note || done(values));
  };
}

/** Runs an operation over a WebSocket, with the handlers of `openSocket`. */
export function socket(path, handlers) {
  const closed = async (reason, question) => {
    wrote();
    if (!question) handlers.closed?.(reason);
    else if (await acceptsRisks(question)) socket(withAccepted(path, question.risks), handlers);
    else handlers.closed?.(CANCELLED);
  };
  return openSocket(path, { ...handlers, closed });
}
