// The notification channels, and whether their messages are being delivered.

import { act } from "./api.js";
import { h } from "./dom.js";
import { badge, plural, since } from "./parts.js";
import { Poll } from "./poll.js";

const COLUMNS = ["Channel", "State", "Topics", "Stacks", "Last delivery"];

export const pollChannels = (view) => new Poll(view, "/api/channels", () => 3000);

export function channelsCard(channels) {
  if (channels.length === 0) return null;
  const head = h("tr", {}, COLUMNS.map((each) => h("th", { scope: "col" }, each)), h("th", {}, h("span", { class: "visually-hidden" }, "Actions")));
  return h("section", { class: "card", key: "notification channels", "aria-label": "Notification channels" }, h("h2", {}, "Notification channels"), h("table", { class: "list folds" }, h("thead", {}, head), h("tbody", {}, channels.map(row))));
}

function condition({ error, waiting, delivered_at: delivered }) {
  if (error) return { tone: "bad", label: "failing" };
  if (waiting) return { tone: "busy", label: "sending" };
  return delivered ? { tone: "good", label: "delivered" } : { tone: "idle", label: "nothing sent yet" };
}

function row(channel) {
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
    h("td", { class: "end" }, h("button", { class: "button", "aria-label": `Test ${name}`, onclick: () => act("POST", `/api/channels/${encodeURIComponent(name)}/test`, {}, `Sent a test message to ${name}.`) }, "Test")),
  );
}
