// The notification channels, and whether their messages are being delivered.

import { act, posting } from "./api.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { commaSeparated, confirm, form } from "./notices.js";
import { badge, listTable, plural, since } from "./parts.js";
import { Poll } from "./poll.js";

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

export const pollChannels = (view) => new Poll(view, "/api/channels", () => 3000);

/** Shows the channels of `poll`; with a `stack`, only those that report on it. */
export function channelsCard(poll, stack = "") {
  if (!poll.loaded) return null;
  const channels = poll.value.filter(({ stacks }) => !stack || stacks.length === 0 || stacks.includes(stack));
  const changed = () => poll.refresh();
  return h(
    "section",
    { class: "card", key: "notification channels", "aria-label": "Notification channels" },
    h("div", { class: "row" }, h("h2", { class: "grow" }, "Notification channels"), h("button", { class: "button", onclick: () => add(stack).then(changed) }, icon("plus"), "New channel")),
    channels.length === 0 ? h("p", { class: "muted" }, "Nobody is notified of failed deploys or outages.") : listTable(COLUMNS, channels.map((channel) => row(channel, changed)), { actions: true }),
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

async function remove(name) {
  const yes = await confirm(`Remove the channel ${name}?`, { text: "It gets no more messages about any stack, including those that are waiting.", yes: "Remove", danger: true });
  if (yes) await act("DELETE", `/api/channels/${encodeURIComponent(name)}`, undefined, `Removed ${name}.`);
}

function condition({ error, waiting, delivered_at: delivered }) {
  if (error) return { tone: "bad", label: "failing" };
  if (waiting) return { tone: "busy", label: "sending" };
  return delivered ? { tone: "good", label: "delivered" } : { tone: "idle", label: "nothing sent yet" };
}

function row(channel, changed) {
  const { name, waiting, dropped } = channel;
  const note = (text) => text && h("p", { class: "small muted break" }, text);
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
        h("button", { class: "round", title: "Remove", "aria-label": `Remove ${name}`, onclick: () => remove(name).then(changed) }, icon("remove")),
      ),
    ),
  );
}
