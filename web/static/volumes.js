// The Volumes view: each volume's node, size, services and backups, and the backups of the state and images.

import { backUpEverything, pointsCard, setUpBackups } from "./backups.js";
import { cluster, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { badge, elapsed, empty, errorLine, fixButtons, linkTo, listTable, mayChange, nodeLink, since, size, stackOf, volumeName } from "./parts.js";
import { title } from "./router.js";
import { may } from "./session.js";
import { read } from "./store.js";
import { View } from "./view.js";
import { create, move, remove } from "./volume-actions.js";

const statusOf = (volume) => cluster.status("volume", volume.id);
const servicesUsing = (volume) => (statusOf(volume).services ?? []).map((id) => cluster.get("service", id)).filter(Boolean);
const isKept = (volume) => statusOf(volume).is_kept;
const nameBehind = (volume) => (isKept(volume) ? volume.spec.labels["pyswarm.kept-of"] : volume.spec.name);
const readProtection = () => read("/api/volumes/protection").value?.protection ?? [];

function describeCopy(copy) {
  const text = [copy.size !== null && size(copy.size).replace(" ", "\u00a0"), copy.use].filter(Boolean).join(", ") || "size unknown";
  return copy.use && copy.copied_at ? [`${text} from `, since(copy.copied_at), " ago"] : text;
}

const PROTECTION_TONES = { protected: "good", pending: "busy" };

function describeProtection(entry) {
  return [
    h("p", { key: "status" }, badge({ tone: entry.problem ? "bad" : (PROTECTION_TONES[entry.status] ?? ""), label: entry.status })),
    entry.backed_up_at > 0 && h("p", { key: "backup", class: "small muted" }, "backed up ", since(entry.backed_up_at), " ago, ", entry.verified_at ? ["verified ", since(entry.verified_at), " ago"] : "not verified yet"),
    entry.detail && h("p", { key: "detail", class: `small break ${entry.problem ? "bad-text" : "muted"}` }, withCode(entry.detail)),
  ];
}

/** Returns "Back up now", unless the data is out of reach or the row already offers the button as a fix. */
function backUpButton(volume) {
  const offered = cluster.status("volume", volume.id).problem?.fixes?.some(([action]) => action === "back_up_volume");
  if (offered || !volume.node_id || volume.move || homeIsLost(volume)) return null;
  return fixButtons([["back_up_volume", volume.id]]);
}

function titleOf({ kind, name }) {
  if (kind === "state") return "The cluster's state";
  if (kind === "log") return `PostgreSQL's log in ${name}`;
  return kind === "bind" ? `Bind mount ${name}` : `Image ${name.replace(/@sha256:(.{12}).*/, "@$1")}`;
}

function otherBackups(entries) {
  const rows = entries.map((entry) =>
    h(
      "tr",
      { key: `${entry.kind}/${entry.name}` },
      h("td", { class: "strong break", title: entry.name }, titleOf(entry)),
      h("td", { "data-label": "Destination", class: "break" }, entry.destination || (entry.kind === "state" && h("span", { class: "muted" }, "None yet"))),
      h("td", { "data-label": "Backup" }, h("div", {}, describeProtection(entry))),
    ),
  );
  return h("section", { class: "card", "aria-label": "Other backups" }, listTable(["State, bind mounts and images", "Destination", "Backup"], rows));
}

customElements.define(
  "view-volumes",
  class extends View {
    #buttons(name) {
      const state = readProtection().find((entry) => entry.kind === "state");
      const button = (label, onclick) => h("button", { class: "button primary", key: label, onclick }, icon("volumes"), label);
      return [
        may("admin") && state && (state.destination ? name === undefined && button("Back up everything", backUpEverything) : button("Set up backups", setUpBackups)),
        name === undefined ? may("operator") && h("button", { class: "button", onclick: create }, icon("plus"), "New volume") : h("a", { class: "button quiet", href: "/volumes" }, "All volumes"),
      ];
    }

    render() {
      const [name] = this.route.parts;
      title(name ?? "Volumes and backups");
      const volumes = cluster.all("volume").filter((each) => (name === undefined ? !each.is_scratch : nameBehind(each) === name));
      if (name !== undefined && volumes.length === 0) return [h("h1", {}, name), cluster.synced && empty(`There is no volume named ${name}.`, h("p", {}, h("a", { href: "/volumes" }, "All volumes")))];
      const live = volumes.filter((each) => !isKept(each));
      const orphans = volumes.filter((each) => !live.some((volume) => volume.spec.name === nameBehind(each))).sort((a, b) => a.kept_at - b.kept_at);
      const removed = [...new Map(orphans.map((each) => [nameBehind(each), each])).values()];
      const [volume] = [...live, ...removed];
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, name ?? "Volumes and backups"), this.#buttons(name)),
        errorLine(read("/api/volumes/protection").error),
        volumes.length === 0 && cluster.synced && empty("There are no volumes."),
        h("div", { class: "stack" }, live.length > 0 && h("section", { class: "card", "aria-label": "Volumes" }, this.#table(live)), removed.length > 0 && this.#removedCard(removed), name !== undefined && mayChange(volume) && pointsCard(volume), name === undefined && readProtection().length > 0 && otherBackups(readProtection().filter((entry) => entry.kind !== "volume"))),
      ];
    }

    #table(volumes) {
      return listTable(["Volume", "Data", "Backup", "Used by", "Last written"], volumes.map((volume) => this.#row(volume)), { actions: true });
    }

    #removedCard(points) {
      const row = (point) => h("tr", { key: point.id }, h("td", {}, h("a", { class: "strong break", href: `/volumes/${encodeURIComponent(nameBehind(point))}` }, volumeName(point))), h("td", { "data-label": "Data from", class: "muted" }, point.kept_at > 0 && h("span", {}, since(point.kept_at), " ago")));
      return h("section", { class: "card", key: "removed", "aria-label": "Removed volumes" }, listTable(["Removed volume", "Data from"], points.map(row)));
    }

    #row(volume) {
      const copies = (read("/api/volumes/copies").value?.copies ?? []).filter((each) => each.volume === volume.spec.name);
      const last = copies.reduce((a, b) => (b.written_at > (a?.written_at ?? 0) ? b : a), null);
      const stack = stackOf(volume);
      const protection = readProtection().find((entry) => entry.kind === "volume" && entry.name === volume.spec.name);
      return h(
        "tr",
        { key: volume.id },
        h("td", {}, h("a", { class: "strong break", href: linkTo.volume(volume) }, volumeName(volume)), stack && h("p", { class: "small" }, h("a", { href: linkTo.stack(stack) }, stack))),
        h("td", { "data-label": "Data" }, h("div", {}, this.#location(volume, copies, protection))),
        h("td", { "data-label": "Backup" }, h("div", { class: "row" }, protection && h("div", {}, describeProtection(protection)), protection?.destination && backUpButton(volume))),
        h("td", { "data-label": "Used by" }, h("div", {}, servicesUsing(volume).map((service) => h("p", { key: service.id }, h("a", { href: linkTo.service(service) }, service.spec.name))))),
        h("td", { "data-label": "Last written", class: "muted" }, last?.open ? `by ${last.writer} (running)` : last?.written_at ? h("span", {}, since(last.written_at), ` ago by ${last.writer}`) : ""),
        h(
          "td",
          { class: "end" },
          mayChange(volume) &&
            h(
              "span",
              { class: "tools" },
              volume.node_id && !volume.move && !homeIsLost(volume) && h("button", { class: "button quiet", title: "Move to another node", "aria-label": `Move ${volumeName(volume)} to another node`, onclick: () => move(volume) }, "Move"),
              h("button", { class: "round", title: "Remove", "aria-label": `Remove ${volumeName(volume)}`, onclick: () => remove(volume) }, icon("remove")),
            ),
        ),
      );
    }

    #location(volume, copies, protection) {
      const rows = copies.map((copy) => h("p", { key: copy.node }, nodeLink(copy.node), " ", h("span", { class: "muted" }, describeCopy(copy))));
      if (rows.length === 0) rows.push(volume.node_id ? h("p", {}, nodeLink(volume.node_id)) : h("p", { class: "muted" }, "not on any node yet"));
      const { progress, problem } = cluster.status("volume", volume.id);
      if (volume.move) {
        const label = `${volume.move.snapshot ? "restoring on" : "moving to"} ${nameOf(cluster.get("node", volume.move.to))}`;
        rows.push(h("p", { key: "move" }, badge({ tone: volume.move.error ? "bad" : "busy", label }), ` ${progress?.step ?? ""} `, elapsed(volume.move.since)), describeTransfer(volume));
      }
      if (volume.trouble) rows.push(h("p", { key: "error", class: "bad-text small" }, withCode(volume.trouble)));
      if (volume.started_from) rows.push(h("p", { key: "failover", class: "muted" }, `failed over to a copy from ${new Date(volume.started_from * 1000).toLocaleString()}`));
      const inBackupColumn = protection?.problem && problem?.lines[0].includes(protection.detail);
      if (problem && !inBackupColumn) rows.push(h("p", { key: "failing", class: "bad-text small" }, withCode(problem.lines[0])));
      const lost = homeIsLost(volume) && !volume.move;
      rows.push(h("div", { key: "fixes", class: "row fixes" }, fixButtons(lost ? [["fail_over", volume.id], ["restore_volume", volume.id]] : problem?.fixes)));
      return rows;
    }
  },
);

function homeIsLost(volume) {
  return Boolean(volume.node_id) && ["down", "disconnected", "removed"].includes(cluster.get("node", volume.node_id)?.status?.state ?? "removed");
}

/** Returns the bytes and rate of the volume's move. */
function describeTransfer(volume) {
  const { value: now, previous } = mayChange(volume) ? read(`/api/volumes/${volume.id}/transfer`) : {};
  const rate = previous && now && (now.done - previous.done) / (now.at - previous.at);
  return rate >= 0 && now.done > 0 && h("p", { key: "transfer", class: "muted" }, `${size(now.done)}, ${size(Math.round(rate))}/s`);
}
