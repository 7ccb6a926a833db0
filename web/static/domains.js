// The Domains view: each route with its certificate, its traffic and its problems.

import { act, fetchJson } from "./api.js";
import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { domains, followDomains, hasDomains } from "./domain-status.js";
import { icon } from "./icons.js";
import { confirm, form, notify } from "./notices.js";
import { badge, empty, listTable, plural, withCode } from "./parts.js";
import { may, session } from "./session.js";
import { View } from "./view.js";

const STATES = {
  ready: { tone: "good", label: "Ready" },
  pending: { tone: "busy", label: "Pending" },
  idle: { tone: "", label: "Idle" },
  warning: { tone: "busy", label: "Warning" },
  failed: { tone: "bad", label: "Failed" },
};
const ADDRESS = { name: "address", label: "Domain", required: true, placeholder: "shop.example.com", hint: "A host name, with a path if you need one. It gets a certificate once its DNS records point at your nodes." };
const PORT = { name: "port", label: "Container port", type: "number", min: 1, max: 65535, placeholder: "The port on which the service listens" };
const SIGN_IN = { name: "sign_in", label: "Only for users who sign in", type: "checkbox" };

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
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Domains"), addButton(cluster.all("service").filter(serves), "button primary")),
        cluster.synced && !hasDomains() && empty("No service has a domain yet.", h("p", { class: "muted" }, withCode("A domain is served over HTTPS from every node. Add one here, or write `x-pyswarm: {domains: [shop.example.com]}` in a service."))),
        h("div", { class: "stack" }, found.filter((each) => each.needs_attention).map(problem), found.length > 0 && h("section", { class: "card", key: "list", "aria-label": "Domains" }, list(found))),
      ];
    }
  },
);

function problem(domain) {
  const text = [h("p", { class: "break" }, h("strong", {}, domain.address), `: ${domain.problem}`), domain.remedy && h("p", { class: "advice" }, withCode(domain.remedy))];
  return h("div", { class: "problem", key: domain.address }, icon("warn"), h("div", { class: "grow" }, text));
}

function list(found) {
  return listTable(["Domain", "State", "Service", "DNS records", "Certificate", "Traffic"], found.map(row), { actions: true });
}

const pathOf = (service, address) => `/api/services/${encodeURIComponent(service)}/domains?${new URLSearchParams({ address })}`;
const serves = (service) => !service.spec.mode?.kind?.endsWith("-job");

/** The domains of one service, for its page. */
export function domainsCard(service) {
  const found = domains().filter((each) => each.service === service.spec.name);
  if (!serves(service) || !(found.length || may("operator"))) return null;
  return h("section", { class: "card", key: "domains", "aria-label": "Domains" }, h("div", { class: "row" }, h("h2", { class: "grow" }, "Domains"), addButton([service])), found.length > 0 && list(found));
}

function addButton(services, style = "button") {
  return may("operator") && services.length > 0 && h("button", { class: style, onclick: () => add(services) }, icon("plus"), "Add domain");
}

function add(services) {
  const fields = [ADDRESS, services.length > 1 && { name: "service", label: "Service", required: true, options: services.map(({ id, spec }) => ({ value: id, label: spec.name })) }, PORT, session.cluster.ui_domain && SIGN_IN];
  const submit = async ({ service = services[0].id, port, ...values }) => {
    const { url } = await fetchJson("POST", `/api/services/${service}/domains`, { ...values, port: Number(port) });
    notify(`Added ${url}.`);
  };
  return form("Add a domain", fields.filter(Boolean), { yes: "Add", submit });
}

function edit({ address, service }) {
  const route = cluster.named("service", service)?.spec.domains?.find(({ host, path = "/" }) => host + path.replace(/\/$/, "") === address);
  const isPrivate = route?.sign_in?.length > 0;
  const fields = [{ ...ADDRESS, value: address }, { ...PORT, value: route?.port }, (session.cluster.ui_domain || isPrivate) && { ...SIGN_IN, value: isPrivate }];
  const submit = async ({ port, ...values }) => {
    const { url } = await fetchJson("PUT", pathOf(service, address), { ...values, port: Number(port) });
    notify(`Saved ${url}.`);
  };
  return form(`Edit ${address}`, fields.filter(Boolean), { text: "Its other options, such as passwords and allowed addresses, are kept.", submit });
}

async function remove({ address, service }) {
  if (!(await confirm(`Remove ${address}?`, { text: `${service} keeps running, but no longer gets the requests for it.`, yes: "Remove", danger: true }))) return;
  await act("DELETE", pathOf(service, address), undefined, `Removed ${address}.`);
}

/** A wildcard has no page of its own. */
function domainLink(url) {
  return url.includes("*") ? h("span", {}, url) : h("a", { href: url, target: "_blank", rel: "noreferrer" }, url);
}

function row(domain) {
  const note = (text) => text && h("p", { class: "small muted" }, text);
  const tool = (title, iconName, action) => h("button", { class: "round", title, "aria-label": `${title}: ${domain.address}`, onclick: () => action(domain) }, icon(iconName));
  const renewable = may("operator") && ["acme", "cluster"].includes(domain.tls);
  return h(
    "tr",
    { key: domain.address },
    h("td", { class: "break" }, h("div", {}, domainLink(domain.url), note(domain.sign_in.length > 0 && "Needs sign-in"))),
    h("td", { "data-label": "State" }, h("div", {}, badge(STATES[domain.state] ?? STATES.pending), !domain.needs_attention && note(domain.problem))),
    h("td", { "data-label": "Service", class: "break" }, h("div", {}, domain.web_ui ? domain.service : h("a", { href: `/services/${encodeURIComponent(domain.service)}` }, domain.service), note(plural(domain.tasks, domain.web_ui ? "manager" : "healthy task")))),
    h("td", { "data-label": "DNS records", class: "break" }, h("div", {}, domain.dns_state || "Set these yourself", domain.dns_records.map(note))),
    h("td", { "data-label": "Certificate" }, h("div", {}, domain.certificate, note(domain.expires && `Expiry ${domain.expires}`))),
    h("td", { "data-label": "Traffic" }, h("div", {}, plural(domain.requests, "request"), note(domain.requests > 0 && `${plural(domain.errors, "server error")}, ${Math.round(domain.latency * 1000)} ms on average`))),
    h("td", { class: "end" }, h("span", { class: "tools" }, renewable && tool("Renew certificate", "restart", renew), may("operator") && !domain.web_ui && [tool("Edit", "edit", edit), tool("Remove", "remove", remove)])),
  );
}

async function renew({ host }) {
  const text = "Certificates are renewed automatically, and certificate authorities rate-limit requests. Renew manually only after you have fixed the cause of a failure.";
  if (await confirm(`Get a new certificate for ${host}?`, { text, yes: "Renew" })) await act("POST", `/api/domains/${encodeURIComponent(host)}/renew`, undefined, `Renewing the certificate of ${host}.`);
}
