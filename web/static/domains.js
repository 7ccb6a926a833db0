// The Domains view: each route with its certificate, its traffic and its problems.

import { act } from "./api.js";
import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { domains, followDomains, hasDomains } from "./domain-status.js";
import { icon } from "./icons.js";
import { confirm } from "./notices.js";
import { badge, empty, plural, withCode } from "./parts.js";
import { may } from "./session.js";
import { View } from "./view.js";

const STATES = {
  ready: { tone: "good", label: "Ready" },
  pending: { tone: "busy", label: "Pending" },
  idle: { tone: "", label: "Idle" },
  warning: { tone: "busy", label: "Warning" },
  failed: { tone: "bad", label: "Failed" },
};

customElements.define(
  "view-domains",
  class extends View {
    watches = ["service", "domain", "connection"];

    opened() {
      this.closed = followDomains();
    }

    render() {
      const found = domains();
      return [
        h("div", { class: "row title" }, h("h1", {}, "Domains")),
        cluster.synced && !hasDomains() && empty("No service has a domain yet.", h("p", { class: "muted" }, withCode("Add `x-pyswarm: {domains: [shop.example.com]}` to a service to serve it over HTTPS from every node."))),
        h("div", { class: "stack" }, found.filter((each) => each.needs_attention).map(problem), found.length > 0 && list(found)),
      ];
    }
  },
);

function problem(domain) {
  const text = [h("p", { class: "break" }, h("strong", {}, domain.address), `: ${domain.problem}`), domain.remedy && h("p", { class: "advice" }, withCode(domain.remedy))];
  return h("div", { class: "problem", key: domain.address }, icon("warn"), h("div", { class: "grow" }, text));
}

function list(found) {
  const withDns = found.some((each) => each.dns_state);
  const columns = ["Domain", "State", "Service", ...(withDns ? ["DNS"] : []), "Certificate", "Traffic"];
  const head = h("tr", {}, columns.map((each) => h("th", { scope: "col" }, each)), h("th", {}, h("span", { class: "visually-hidden" }, "Actions")));
  return h("section", { class: "card", key: "list", "aria-label": "Domains" }, h("table", { class: "list folds" }, h("thead", {}, head), h("tbody", {}, found.map((each) => row(each, withDns)))));
}

/** A wildcard has no page of its own. */
function domainLink(url) {
  return url.includes("*") ? h("span", {}, url) : h("a", { href: url, target: "_blank", rel: "noreferrer" }, url);
}

function row(domain, withDns) {
  const note = (text) => text && h("p", { class: "small muted" }, text);
  const renewable = may("operator") && ["acme", "cluster"].includes(domain.tls);
  return h(
    "tr",
    { key: domain.address },
    h("td", { class: "break" }, domainLink(domain.url)),
    h("td", { "data-label": "State" }, h("div", {}, badge(STATES[domain.state] ?? STATES.pending), !domain.needs_attention && note(domain.problem))),
    h("td", { "data-label": "Service", class: "break" }, h("div", {}, domain.web_ui ? domain.service : h("a", { href: `/services/${encodeURIComponent(domain.service)}` }, domain.service), note(plural(domain.tasks, domain.web_ui ? "manager" : "healthy task")))),
    withDns && h("td", { "data-label": "DNS", class: "break" }, h("div", {}, domain.dns_state || "not managed", domain.dns_addresses.map(note))),
    h("td", { "data-label": "Certificate" }, h("div", {}, domain.certificate, note(domain.expires && `Expiry ${domain.expires}`))),
    h("td", { "data-label": "Traffic" }, h("div", {}, plural(domain.requests, "request"), note(domain.requests > 0 && `${plural(domain.errors, "server error")}, ${Math.round(domain.latency * 1000)} ms on average`))),
    h("td", { class: "end" }, renewable && h("button", { class: "round", title: "Renew certificate", "aria-label": `Renew certificate: ${domain.address}`, onclick: () => renew(domain) }, icon("restart"))),
  );
}

async function renew({ host }) {
  const text = "Certificates are renewed automatically, and certificate authorities rate-limit requests. Renew manually only after you have fixed the cause of a failure.";
  if (await confirm(`Get a new certificate for ${host}?`, { text, yes: "Renew" })) await act("POST", `/api/domains/${encodeURIComponent(host)}/renew`, undefined, `Renewing the certificate of ${host}.`);
}
