// Requests to the web UI's server.

import { confirm, dismissErrors, notify, notifyError } from "./notices.js";

/** An error response; the message is the server's reason. */
export class RequestError extends Error {
  constructor(message, status, more) {
    super(message);
    this.status = status;
    this.more = more;
  }
}

const CANCELLED = "You cancelled the change.";

/** Asks the user about the risks that the leader has found in a change. */
function acceptsRisks(risks) {
  const warnings = risks.map(({ text }) => text[0].toUpperCase() + text.slice(1));
  return confirm("Continue with this change?", { warnings, yes: "Continue", danger: true });
}

/** Returns the path of a request that accepts these risks too. */
export function withAccepted(path, risks) {
  const address = new URL(path, location.href);
  for (const { id } of risks) address.searchParams.append("accepted", id);
  return address.pathname + address.search;
}

/** Returns the JSON response, after asking the user if the server wants that. Throws a RequestError. */
export async function fetchJson(method, path, body) {
  const request = { method, headers: body === undefined ? {} : { "Content-Type": "application/json" }, body: body === undefined ? undefined : JSON.stringify(body) };
  const retry = () => new Promise((resolve) => setTimeout(resolve, 300)).then(() => fetch(path, request));
  let response;
  try {
    response = await fetch(path, request).catch((error) => (method === "GET" ? retry() : Promise.reject(error)));
  } catch {
    throw new RequestError("The web UI's server is not responding. If you started it with `pyswarm ui`, check that it is still running.", 0, {});
  }
  const text = await response.text();
  let found = {};
  try {
    found = JSON.parse(text);
  } catch {
    if (response.ok) throw new RequestError("The server's response is not valid JSON.", response.status, {});
  }
  if (response.ok) return found;
  if (found.unconfirmed) {
    if (!(await acceptsRisks(found.risks))) throw new RequestError(CANCELLED, response.status, {});
    return fetchJson(method, withAccepted(path, found.risks), body);
  }
  if (response.status === 401) dispatchEvent(new CustomEvent("signedout", { detail: found }));
  throw new RequestError(found.error || response.statusText, response.status, found);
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

/** Signs out. Returns the response, or undefined after showing the error. */
export function endSession() {
  dismissErrors();
  return fetchJson("DELETE", "/api/session").catch((error) => notifyError(`You may still be signed in. Signing out failed: ${error.message}`));
}

/** Returns a `submit` function for `form`: it posts the values, merged with `more`, and then shows `done(values)`. */
export function posting(path, done, more = {}) {
  return async (values) => {
    await fetchJson("POST", path, { ...values, ...more });
    if (done) notify(done(values));
  };
}

/** Opens a WebSocket. `message` gets each JSON value or ArrayBuffer; `closed` gets the server's error, or "". */
export function socket(path, { message, opened, closed }) {
  const address = new URL(path, location.href);
  address.protocol = address.protocol.replace("http", "ws");
  const stream = new WebSocket(address);
  stream.binaryType = "arraybuffer";
  let reason = "";
  let risks = null;
  stream.onopen = () => opened?.();
  stream.onmessage = ({ data }) => {
    if (typeof data !== "string") return message(data);
    const found = JSON.parse(data);
    if (found?.error !== undefined && Object.keys(found).length === 1) reason = found.error;
    else if (found?.unconfirmed) risks = found.risks;
    else message(found);
  };
  stream.onclose = async () => {
    if (!risks) closed?.(reason);
    else if (await acceptsRisks(risks)) socket(withAccepted(path, risks), { message, opened, closed });
    else closed?.(CANCELLED);
  };
  return {
    send: (data) => stream.readyState === 1 && stream.send(typeof data === "string" || data instanceof ArrayBuffer || ArrayBuffer.isView(data) ? data : JSON.stringify(data)),
    close: () => {
      stream.onclose = null;
      stream.close();
    },
    get waiting() {
      return stream.bufferedAmount;
    },
  };
}
