// The status of the domains, as web/routes/domains.py describes it.

import { cluster } from "./cluster.js";
import { session } from "./session.js";
import { read } from "./store.js";

export const hasDomains = () => Boolean(session.cluster.ui_domain) || cluster.all("service").some((service) => service.spec.domains?.length);

export const readDomains = () => (hasDomains() ? read("/api/domains") : { value: [], error: "" });
