// The notification channels, and whether their messages are being delivered.

import { act, posting } from "./api.js";
import { h, withCode } from "./dom.js";
import { commaSeparated, form } from "./form.js";
import { icon } from "./icons.js";
import { badge, listTable, plural, since } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { may } from "./session.js";
import { read } from "./store.js";

const COLUMNS = ["Channel", "State", "Topics", "Stacks", "Last delivery"];
const TOPICS = [
  { value: "deploy", label: "Successful deploys" },
  { value: "deploy-failure", label: "Failed deploys" },
  { value: "service", label: "Failing services" },
  { value: "node", label: "Node outages" },
  { value: "disk", label: "Disk problems" },
  { value: "backup", label: "Failed or late backups" },
  { value: "certificate", label: "Certificate problems" },
];

/** Shows the channels to an administrator; with a `stack`, only those that report on it. */
export function channelsCard(stack = "") {
  const channels = may("admin") && read("/api/channels").value?.filter(({ stacks }) => !stack || stacks.length === 0 || stacks.includes(stack));
  if (!channels) return null;
  return h(
    "section",
    { class: "card", key: "notification channels", "aria-label": "Notification channels" },
    h("div", { class: "row" }, h("h2", { class: "grow" }, "Notification channels"), h("button", { class: "button", onclick: () => add(stack) }, icon("plus"), "New channel")),
    channels.length === 0 ? h("p", { class: "muted" }, "Nobody is notified of failed deploys or outages.") : listTable(COLUMNS, channels.map(row), { actions: true }),
  );
}

function add(stack) {
  const fields = [
    { name: "name", label: "Name", required: true, placeholder: "ops" },
    { name: "url", label: "URL", required: true, hint: "A webhook's https:// address, or an Apprise URL such as slack://, ntfys:// or mailtos://. It is stored encrypted and never shown again." },
    { name: "topics", label: "Topics", type: "checkboxes", options: TOPICS, hint: "Choose none to get all." },
    { name: "stacks", label: "Stacks", value: stack, placeholder: "All", hint: "Separate several with commas." },
  ];
  const post = posting("/api/channels", ({ name }) => `Added ${name}.`);
  return form("New notification channel", fields, { yes: "Add", submit: (values) => post({ ...values, stacks: commaSeparated(values.stacks) }) });
}

const remove = (name) => confirmPlan(`Remove the channel ${name}?`, "DELETE", `/api/channels/${encodeURIComponent(name)}`, { yes: "Remove", done: `Removed ${name}.` });

function condition({ error, waiting, delivered_at: delivered }) {
  if (error) return { tone: "bad", label: "failing" };
  if (waiting) return { tone: "busy", label: "sending" };
  return delivered ? { tone: "good", label: "delivered" } : { tone: "idle", label: "nothing sent yet" };
}

function row(channel) {
  const { name, waiting, dropped } = channel;
  const note = (text) => text && h("p", { class: "small muted break" }, withCode(text));
  const counts = [waiting > 0 && `${plural(waiting, "message")} waiting`, dropped > 0 && `${plural(dropped, "message")} dropped`].filter(Boolean).join(", ");
  return h(
    "tr",
    { key: name },
    h("td", {}, h("div", {}, h("p", { class: "strong break" }, name), note(channel.service))),
    h("td", { "data-label": "State" }, h("div", {}, badge(condition(channel)), note(counts), note(channel.error))),
    h("td", { "data-label": "Topics" }, channel.topics.join(", ") || "All"),
    h("td", { "data-label": "Stacks", class: "break" }, channel.stacks.join(", ") || "All"),
    h("td", { "data-label": "Last delivery", class: "muted nowrap" }, channel.delivered_at ? h("span", {}, since(channel.delivered_at), " ago") : "Never"),
    h(
      "td",
      { class: "end" },
      h(
        "span",
        { class: "tools" },
        h("button", { class: "button", "aria-label": `Test ${name}`, onclick: () => act("POST", `/api/channels/${encodeURIComponent(name)}/test`, {}, `Sent a test message to ${name}.`) }, "Test"),
        h("button", { class: "round", title: "Remove", "aria-label": `Remove ${name}`, onclick: () => remove(name) }, icon("remove")),
      ),
    ),
  );
}
