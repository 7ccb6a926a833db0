// The Domains view: each route with its certificate, its traffic and its problems.

import { editing } from "./actions.js";
import { fetchJson } from "./api.js";
import { cluster } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { hasDomains, readDomains } from "./domain-status.js";
import { form } from "./form.js";
import { icon } from "./icons.js";
import { notify } from "./notices.js";
import { badge, empty, errorLine, listTable, mayChange, plural } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { may, session } from "./session.js";
import { withSeen } from "./transport.js";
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
    render() {
      const { value: found = [], error } = readDomains();
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Domains"), addButton(cluster.all("service").filter(serves), "button primary")),
        errorLine(error),
        cluster.synced && !hasDomains() && empty("No service has a domain yet.", h("p", { class: "muted" }, withCode("A domain is served over HTTPS from every node. Add one here, or write `x-pyswarm: {domains: [shop.example.com]}` in a service."))),
        h("div", { class: "stack" }, found.filter((each) => each.needs_attention).map(problem), found.length > 0 && h("section", { class: "card", key: "list", "aria-label": "Domains" }, list(found))),
      ];
    }
  },
);

function problem(domain) {
  const text = [h("p", { class: "break" }, h("strong", {}, domain.address), withCode(`: ${domain.problem}`)), domain.remedy && h("p", { class: "advice" }, withCode(domain.remedy))];
  return h("div", { class: "problem", key: domain.address }, icon("warn"), h("div", { class: "grow" }, text));
}

function list(found) {
  return listTable(["Domain", "State", "Service", "DNS records", "Certificate", "Traffic"], found.map(row), { actions: true });
}

const pathOf = (service, address) => `/api/services/${encodeURIComponent(service)}/domains?${new URLSearchParams({ address })}`;
const serves = (service) => !service.spec.mode?.kind?.endsWith("-job");

/** The domains of one service, for its page. */
export function domainsCard(service) {
  const found = (readDomains().value ?? []).filter((each) => each.service === service.spec.name);
  if (!serves(service) || !(found.length || mayChange(service))) return null;
  return h("section", { class: "card", key: "domains", "aria-label": "Domains" }, h("div", { class: "row" }, h("h2", { class: "grow" }, "Domains"), addButton([service])), found.length > 0 && list(found));
}

function addButton(services, style = "button") {
  const own = services.filter(mayChange);
  return own.length > 0 && h("button", { class: style, onclick: () => add(own) }, icon("plus"), "Add domain");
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
  const fieldsOf = ({ spec }) => {
    const route = spec.domains?.find(({ host, path = "/" }) => host + path.replace(/\/$/, "") === address);
    const isPrivate = route?.sign_in?.length > 0;
    return [{ ...ADDRESS, value: route && address }, { ...PORT, value: route?.port }, (session.cluster.ui_domain || isPrivate) && { ...SIGN_IN, value: isPrivate }].filter(Boolean);
  };
  const submit = async ({ port, ...values }, { seen }) => {
    const { url } = await fetchJson("PUT", withSeen(pathOf(service, address), seen), { ...values, port: Number(port) });
    notify(`Saved ${url}.`);
  };
  return form(`Edit ${address}`, editing(cluster.named("service", service), fieldsOf), { text: "Its other options, such as passwords and allowed addresses, are kept.", submit });
}

const remove = ({ address, service }) => confirmPlan(`Remove ${address}?`, "DELETE", pathOf(service, address), { yes: "Remove", done: `Removed ${address}.` });

/** A wildcard has no page of its own. */
function domainLink(url) {
  return url.includes("*") ? h("span", {}, url) : h("a", { href: url, target: "_blank", rel: "noreferrer" }, url);
}

function row(domain) {
  const note = (text) => text && h("p", { class: "small muted" }, withCode(text));
  const tool = (title, iconName, action) => h("button", { class: "round", title, "aria-label": `${title}: ${domain.address}`, onclick: () => action(domain) }, icon(iconName));
  const service = cluster.named("service", domain.service);
  const isEditable = Boolean(service) && mayChange(service);
  const renewable = (domain.web_ui ? may("admin") : isEditable) && ["acme", "cluster"].includes(domain.tls);
  return h(
    "tr",
    { key: domain.address },
    h("td", { class: "break" }, h("div", {}, domainLink(domain.url), note(domain.is_redirect && "Redirect"), note(domain.sign_in.length > 0 && "Needs sign-in"))),
    h("td", { "data-label": "State" }, h("div", {}, badge(STATES[domain.state] ?? STATES.pending), !domain.needs_attention && note(domain.problem))),
    h("td", { "data-label": "Service", class: "break" }, h("div", {}, domain.web_ui ? domain.service : h("a", { href: `/services/${encodeURIComponent(domain.service)}` }, domain.service), note(plural(domain.tasks, domain.web_ui ? "manager" : "healthy task")))),
    h("td", { "data-label": "DNS records", class: "break" }, h("div", {}, domain.dns_state || "Set these yourself", domain.dns_records.map(note))),
    h("td", { "data-label": "Certificate" }, h("div", {}, domain.certificate, note(domain.expires && `Expiry ${domain.expires}`))),
    h("td", { "data-label": "Traffic" }, h("div", {}, plural(domain.requests, "request"), note(domain.requests > 0 && `${plural(domain.errors, "server error")}, ${Math.round(domain.latency * 1000)} ms on average`))),
    h("td", { class: "end" }, h("span", { class: "tools" }, renewable && tool("Renew certificate", "restart", renew), isEditable && [tool("Edit", "edit", edit), tool("Remove", "remove", remove)])),
  );
}

const renew = ({ host }) => confirmPlan(`Get a new certificate for ${host}?`, "POST", `/api/domains/${encodeURIComponent(host)}/renew`, { yes: "Renew", done: `Renewing the certificate of ${host}.` });
