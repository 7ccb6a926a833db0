// Requests and WebSockets to the web UI's server. Views read through store.js, and write through api.js or plan.js.

export const NO_SERVER = "The web UI's server is not responding. If you started it with `pyswarm ui`, check that it is still running.";

const PING = ""; // the server sends it back
const PING_INTERVAL = 5000; // milliseconds
const MAX_UNANSWERED = 3;

/** An error response. The message is the server's reason, and `more` its whole answer. The status is 0 without one. */
export class RequestError extends Error {
  constructor(message, status = 0, more = {}) {
    super(message);
    this.status = status;
    /** @type {Record<string, any>} */
    this.more = more;
  }
}

/** Returns the path with these `[name, value]` pairs added to its query. */
export function withQuery(path, pairs) {
  const address = new URL(path, location.href);
  for (const [name, value] of pairs) address.searchParams.append(name, value);
  return address.pathname + address.search;
}

/** Returns the path of a write that is refused unless its subject still has this version. */
export const withSeen = (path, version) => (version === undefined ? path : withQuery(path, [["seen", version]]));

/** Returns the path of a write that accepts these risks too. */
export const withAccepted = (path, risks) => withQuery(path, risks.map(({ id }) => ["accepted", id]));

/** Returns the JSON response. Throws a RequestError. @returns {Promise<any>} */
export async function request(method, path, body) {
  const content = body === undefined ? {} : { headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const send = async () => {
    const response = await fetch(path, { method, ...content });
    return { response, text: await response.text() };
  };
  // A browser on a node aborts its requests whenever a network interface appears or disappears.
  const repeatRead = (error) => (method === "GET" ? new Promise((resolve) => setTimeout(resolve, 300)).then(send) : Promise.reject(error));
  const { response, text } = await send()
    .catch(repeatRead)
    .catch(() => Promise.reject(new RequestError(NO_SERVER)));
  let answer = {};
  try {
    answer = JSON.parse(text);
  } catch {
    if (response.ok) throw new RequestError("The server's response is not valid JSON.", response.status);
  }
  if (response.ok) return answer;
  if (response.status === 401) dispatchEvent(new CustomEvent("signedout"));
  throw new RequestError(Object(answer).error || response.statusText, response.status, answer);
}

/**
 * Opens a WebSocket. `message` gets each JSON value or ArrayBuffer. `closed` gets the server's error or "", and the
 * server's question if it wants risks accepted.
 */
export function openSocket(path, { message, opened = () => {}, closed }) {
  const address = new URL(path, location.href);
  address.protocol = address.protocol.replace("http", "ws");
  const stream = new WebSocket(address);
  stream.binaryType = "arraybuffer";
  let reason = "";
  let question = null;
  let unanswered = 0;
  const send = (data) => stream.readyState === WebSocket.OPEN && stream.send(typeof data === "string" || data instanceof ArrayBuffer || ArrayBuffer.isView(data) ? /** @type {any} */ (data) : JSON.stringify(data));
  const close = () => {
    clearInterval(pinging);
    stream.onclose = null;
    stream.close();
  };
  const end = () => {
    close();
    closed?.(reason, question);
  };
  // A server that loses power closes nothing, and browsers hide the protocol's own pings from scripts.
  const pinging = setInterval(() => (unanswered++ < MAX_UNANSWERED ? send(PING) : end()), PING_INTERVAL);
  stream.onopen = () => opened();
  stream.onmessage = ({ data }) => {
    unanswered = 0;
    if (data === PING) return;
    if (typeof data !== "string") return message(data);
    const found = JSON.parse(data);
    if (found?.error !== undefined && Object.keys(found).length === 1) reason = found.error;
    else if (found?.unconfirmed) question = found;
    else message(found);
  };
  stream.onclose = end;
  return {
    send,
    close,
    get waiting() {
      return stream.bufferedAmount;
    },
  };
}
