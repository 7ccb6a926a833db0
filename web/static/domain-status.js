// The status of the domains. It is polled only while a view shows it and a service has a domain.

import { fetchJson } from "./api.js";
import { cluster } from "./cluster.js";
import { pruneDismissals } from "./dismissed.js";
import { session } from "./session.js";

const POLL_INTERVAL = 3000; // milliseconds

let known = [];

export const hasDomains = () => Boolean(session.cluster.ui_domain) || cluster.all("service").some((service) => service.spec.domains?.length);

/** Returns the domains as web/domains.py describes them. */
export const domains = () => (hasDomains() ? known : []);

/** Returns the domains that need attention, with a `kind` and an `id` like the other problems. */
export const domainProblems = () => domains().filter((each) => each.needs_attention).map((each) => ({ ...each, kind: "domain", id: `${each.address} ${each.service}` }));

/** Keeps `domains()` current, and announces it as the kind "domain". Returns a function that stops it. */
export function followDomains() {
  let lastPoll = 0;
  const poll = async () => {
    if (!hasDomains() || Date.now() - lastPoll < POLL_INTERVAL / 2) return;
    lastPoll = Date.now();
    const found = await fetchJson("GET", "/api/domains").catch(() => null); // main.js reports a lost connection
    known = found ?? known;
    if (found) pruneDismissals(["domain"], domainProblems);
    cluster.changed("domain");
  };
  const timer = setInterval(poll, POLL_INTERVAL);
  const changed = (event) => event.detail.kinds.has("service") && poll();
  cluster.addEventListener("change", changed);
  poll();
  return () => {
    clearInterval(timer);
    cluster.removeEventListener("change", changed);
  };
}
