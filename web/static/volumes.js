// The Volumes view: each volume's node, size, services and backups, and the backups of the state and images.

import { act, fetchJson, posting } from "./api.js";
import { backupsCard, backUpEverything, backUpVolume, setUpBackups } from "./backups.js";
import { cluster, nameOf } from "./cluster.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { confirm, form, notifyError } from "./notices.js";
import { badge, elapsed, empty, fixButtons, formatDuration, linkTo, listTable, nodeLink, plural, since, size, stackOf, stateOfNode } from "./parts.js";
import { go, title } from "./router.js";
import { may } from "./session.js";
import { View } from "./view.js";

const SLOT_OF = "pyswarm.slot-of";
const KEPT_OF = "pyswarm.kept-of";
const DISCARD = "pyswarm.anonymous-volume.discard";
const RENEWED = "pyswarm.anonymous-volume.renewed";

/** Returns the name that users see, like `display_name` in pyswarm/rules/volumes/volume_owners.py. */
const displayName = ({ owner, spec }) => (owner ? `${owner.service}${owner.replica === "1" ? "" : `.${owner.replica}`}:${owner.path}` : spec.name);

const containerOf = (service) => service.spec.task?.container ?? {};
const isVolume = (mount) => (mount.type ?? "volume") === "volume";

function servicesUsing(volume) {
  const names = new Set([volume.spec.name, volume.spec.labels?.[SLOT_OF]].filter(Boolean));
  const mountsByName = (service) => (containerOf(service).mounts ?? []).some((mount) => isVolume(mount) && names.has(mount.source));
  const services = cluster.all("service");
  const heir = volume.owner && services.find((service) => inherits(service, volume.owner));
  return services.filter((service) => mountsByName(service) || service === heir || (heir && shares(service, volume.owner)));
}

/** Returns whether the volume is a checkpoint or replaced data that no service has put to use. */
const isKept = (volume) => KEPT_OF in (volume.spec.labels ?? {}) && servicesUsing(volume).length === 0;

/** Returns whether the service's tasks get this owner's anonymous volume, like `of_service` in manager/mounts/replica_volumes.py. */
function inherits(service, owner) {
  const labels = containerOf(service).labels ?? {};
  const givenUp = DISCARD in labels || Number(labels[RENEWED] ?? 0) > (owner.renewed ?? 0);
  return service.spec.name === owner.service && !givenUp && !covers(service, owner.path);
}

/** Returns whether the service mounts this owner's anonymous volume through `volumes_from`. */
function shares(service, owner) {
  const leadsToOwner = (source) => source.service === owner.service && !source.except_paths?.includes(owner.path);
  return owner.replica === "1" && (containerOf(service).volume_sources ?? []).some(leadsToOwner) && !covers(service, owner.path);
}

/** Returns whether the service mounts something other than an anonymous volume at the path. */
function covers(service, path) {
  return (containerOf(service).mounts ?? []).some((mount) => mount.target.replace(/\/+$/, "") === path && (mount.source || !isVolume(mount)));
}

/** Returns the other volumes that are connected to this one through the services that use them. */
function neighbours(volume) {
  const users = new Map(cluster.all("volume").map((each) => [each, servicesUsing(each)]));
  const found = new Set([volume]);
  for (const member of found) {
    for (const [other, services] of users) {
      const ofAnotherReplica = member.owner && other.owner && member.owner.replica !== other.owner.replica;
      if (!ofAnotherReplica && services.some((service) => users.get(member).includes(service))) found.add(other);
    }
  }
  return [...found].slice(1);
}

function describeCopy(copy) {
  const text = [copy.size !== null && size(copy.size).replace(" ", "\u00a0"), copy.use].filter(Boolean).join(", ") || "size unknown";
  return copy.use && copy.copied_at ? [`${text} from `, since(copy.copied_at), " ago"] : text;
}

const REFRESH = 5; // seconds; a move advances, a backup can become late, and the state is sent, without an event
const PROTECTION_TONES = { protected: "good", pending: "busy" };

function describeProtection(entry) {
  return [
    h("p", { key: "status" }, badge({ tone: entry.problem ? "bad" : (PROTECTION_TONES[entry.status] ?? ""), label: entry.status })),
    entry.backed_up_at > 0 && h("p", { key: "backup", class: "small muted" }, "backed up ", since(entry.backed_up_at), " ago, ", entry.verified_at ? ["verified ", since(entry.verified_at), " ago"] : "not verified yet"),
    entry.detail && h("p", { key: "detail", class: `small break ${entry.problem ? "bad-text" : "muted"}` }, entry.detail),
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
    watches = ["volume", "service", "node", "cluster", "status"];
    ticks = true;
    #copies = null; // the copies that the nodes last reported
    #loadedVersion = "";
    #protection = [];
    #protectionVersion = "";
    #transfers = {}; // the latest sample of each move
    #listed = {}; // the shown volume's `backups`

    #loadProtection() {
      const version = `${cluster.version("volume")} ${cluster.version("cluster")} ${Math.floor(cluster.now() / REFRESH)}`;
      if (this.#protectionVersion === version || !cluster.synced) return;
      this.#protectionVersion = version;
      const show = (entries) => {
        this.#protection = entries;
        this.update();
      };
      fetchJson("GET", "/api/volumes/protection").then(
        (found) => show(found.protection),
        () => show([]),
      );
    }

    /** Returns the volume's backups. They are read again after each new one. */
    #backupsOf(volume) {
      const version = `${volume.id} ${volume.backups?.at}`;
      if (this.#listed.version !== version) {
        const listed = (this.#listed = { version });
        fetchJson("GET", `/api/volumes/${volume.id}/backups`).then((backups) => (listed.backups = backups), (error) => (listed.error = error.message)).then(() => this.update());
      }
      return this.#listed;
    }

    /** Returns the bytes and rate of the volume's move, which are read again every few seconds. */
    #describeTransfer(volume) {
      const last = (this.#transfers[`${volume.id} ${volume.move.since}`] ??= { askedAt: 0 });
      if (may("operator") && cluster.now() - last.askedAt >= REFRESH) {
        last.askedAt = cluster.now();
        const keep = (next) => Object.assign(last, next, { rate: (next.done - last.done) / (next.at - last.at) });
        fetchJson("GET", `/api/volumes/${volume.id}/transfer`).then(keep, () => keep({ done: 0 }));
      }
      return last.done > 0 && last.rate >= 0 && h("p", { key: "transfer", class: "muted" }, `${size(last.done)}, ${size(Math.round(last.rate))}/s`);
    }

    #buttons(name) {
      const state = this.#protection.find((entry) => entry.kind === "state");
      const button = (label, onclick) => h("button", { class: "button primary", key: label, onclick }, icon("volumes"), label);
      return [
        may("admin") && state && (state.destination ? name === undefined && button("Back up everything", backUpEverything) : button("Set up backups", setUpBackups)),
        name === undefined ? may("operator") && h("button", { class: "button", onclick: create }, icon("plus"), "New volume") : h("a", { class: "button quiet", href: "/volumes" }, "All volumes"),
      ];
    }

    #loadCopies() {
      const version = `${cluster.version("volume")} ${cluster.all("node").map(stateOfNode)}`;
      if (this.#loadedVersion === version || !cluster.synced) return;
      this.#loadedVersion = version;
      fetchJson("GET", "/api/volumes/copies").then(
        (found) => {
          this.#copies = found.copies;
          this.update();
        },
        () => (this.#copies = []),
      );
    }

    render() {
      this.#loadCopies();
      this.#loadProtection();
      const [name] = this.route.parts;
      title(name ?? "Volumes and backups");
      const volumes = cluster.all("volume").filter((each) => (name === undefined ? !each.is_scratch : each.spec.name === name));
      if (name !== undefined && volumes.length === 0) return [h("h1", {}, name), cluster.synced && empty(`There is no volume named ${name}.`, h("p", {}, h("a", { href: "/volumes" }, "All volumes")))];
      const [volume] = volumes;
      const kept = name === undefined ? volumes.filter(isKept) : [];
      const live = volumes.filter((each) => !kept.includes(each));
      const hasBackups = name !== undefined && may("operator") && this.#protection.some((entry) => entry.kind === "volume" && entry.name === name && entry.destination);
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, name ?? "Volumes and backups"), this.#buttons(name)),
        volumes.length === 0 && cluster.synced && empty("There are no volumes."),
        h("div", { class: "stack" }, live.length > 0 && h("section", { class: "card", "aria-label": "Volumes" }, this.#table(live)), kept.length > 0 && this.#keptCard(kept), hasBackups && backupsCard(volume, displayName(volume), neighbours(volume).map(displayName), this.#backupsOf(volume)), name === undefined && this.#protection.length > 0 && otherBackups(this.#protection.filter((entry) => entry.kind !== "volume"))),
      ];
    }

    #table(volumes) {
      return listTable(["Volume", "Data", "Backup", "Used by", "Last written"], volumes.map((volume) => this.#row(volume)), { actions: true });
    }

    #keptCard(volumes) {
      return h("details", { class: "card", key: "kept" }, h("summary", {}, `Checkpoints and replaced data: ${plural(volumes.length, "volume")}`), this.#table(volumes));
    }

    #row(volume) {
      const copies = (this.#copies ?? []).filter((each) => each.volume === volume.spec.name);
      const last = copies.reduce((a, b) => (b.written_at > (a?.written_at ?? 0) ? b : a), null);
      const stack = stackOf(volume);
      const protection = this.#protection.find((entry) => entry.kind === "volume" && entry.name === volume.spec.name);
      return h(
        "tr",
        { key: volume.id },
        h("td", {}, h("a", { class: "strong break", href: linkTo.volume(volume) }, displayName(volume)), stack && h("p", { class: "small" }, h("a", { href: linkTo.stack(stack) }, stack))),
        h("td", { "data-label": "Data" }, h("div", {}, this.#location(volume, copies, protection))),
        h("td", { "data-label": "Backup" }, h("div", { class: "row" }, protection && h("div", {}, describeProtection(protection)), protection?.destination && backUpButton(volume))),
        h("td", { "data-label": "Used by" }, h("div", {}, servicesUsing(volume).map((service) => h("p", { key: service.id }, h("a", { href: linkTo.service(service) }, service.spec.name))))),
        h("td", { "data-label": "Last written", class: "muted" }, last?.open ? `by ${last.writer} (running)` : last?.written_at ? h("span", {}, since(last.written_at), ` ago by ${last.writer}`) : ""),
        h(
          "td",
          { class: "end" },
          may("operator") &&
            h(
              "span",
              { class: "tools" },
              volume.node_id && !volume.move && !homeIsLost(volume) && h("button", { class: "button quiet", title: "Move to another node", "aria-label": `Move ${displayName(volume)} to another node`, onclick: () => move(volume) }, "Move"),
              h("button", { class: "round", title: "Remove", "aria-label": `Remove ${displayName(volume)}`, onclick: () => remove(volume, copies) }, icon("remove")),
            ),
        ),
      );
    }

    #location(volume, copies, protection) {
      const rows = copies.map((copy) => h("p", { key: copy.node }, nodeLink(copy.node), " ", h("span", { class: "muted" }, describeCopy(copy))));
      if (rows.length === 0) rows.push(volume.node_id ? h("p", {}, nodeLink(volume.node_id), this.#copies === null ? h("span", { class: "muted" }, " …") : "") : h("p", { class: "muted" }, "not on any node yet"));
      const { progress, problem } = cluster.status("volume", volume.id);
      if (volume.move) {
        const label = `${volume.move.snapshot ? "restoring on" : "moving to"} ${nameOf(cluster.get("node", volume.move.to))}`;
        rows.push(h("p", { key: "move" }, badge({ tone: volume.move.error ? "bad" : "busy", label }), ` ${progress?.step ?? ""} `, elapsed(volume.move.since)), this.#describeTransfer(volume));
      }
      if (volume.trouble) rows.push(h("p", { key: "error", class: "bad-text small" }, volume.trouble));
      if (volume.started_from) rows.push(h("p", { key: "failover", class: "muted" }, `failed over to a copy from ${new Date(volume.started_from * 1000).toLocaleString()}`));
      const inBackupColumn = protection?.problem && problem?.lines[0].includes(protection.detail);
      if (problem && !inBackupColumn) rows.push(h("p", { key: "failing", class: "bad-text small" }, problem.lines[0]));
      const lost = homeIsLost(volume) && !volume.move;
      rows.push(h("div", { key: "fixes", class: "row fixes" }, fixButtons(lost ? [["fail_over", volume.id], ["restore_volume", volume.id]] : problem?.fixes)));
      return rows;
    }
  },
);

function homeIsLost(volume) {
  return Boolean(volume.node_id) && ["down", "disconnected", "removed"].includes(cluster.get("node", volume.node_id)?.status?.state ?? "removed");
}

/** Asks for one of the other ready nodes and posts it to the volume's `action`. Nodes with the newest copies come first. */
function chooseNode(volume, action, { heading, label = nameOf, done, ...options }) {
  const nodes = cluster.all("node").filter((node) => node.id !== volume.node_id && stateOfNode(node) === "ready");
  if (nodes.length === 0) return notifyError("No other node is ready.");
  nodes.sort((a, b) => copiedAt(volume, b) - copiedAt(volume, a));
  const field = { name: "node", label: "Node", value: nodes[0].id, options: nodes.map((node) => ({ value: node.id, label: label(node) })) };
  return form(heading, [field], { ...options, submit: posting(`/api/volumes/${volume.id}/${action}`, () => done) });
}

const copiedAt = (volume, node) => volume.copies?.find((copy) => copy.node_id === node.id)?.at ?? 0;

export function move(volume) {
  const text = "The data is copied while the services run. They stop only for the final sync, then start on the new node.";
  return chooseNode(volume, "move", { heading: `Move ${displayName(volume)}`, text, yes: "Move", done: `Moving ${displayName(volume)}.` });
}

export function failOver(volume) {
  return chooseNode(volume, "fail-over", {
    heading: `Start the services of ${displayName(volume)} on another node`,
    text: "The services start from that node's copy, without anything written since. If the node has no copy, the volume starts empty. The data on the failed node is not deleted.",
    label: (node) => `${nameOf(node)}: ${copiedAt(volume, node) ? `copy from ${formatDuration(cluster.now() - copiedAt(volume, node))} ago` : "no copy, starts empty"}`,
    yes: "Start there",
    danger: true,
    done: `Starting the services of ${displayName(volume)}.`,
  });
}

export function restore(volume) {
  const text = `The services start from the backup of ${formatDuration(cluster.now() - volume.backups.at)} ago, without anything written since.`;
  return chooseNode(volume, "restore", { heading: `Restore ${displayName(volume)}`, text, yes: "Restore", danger: true, done: `Restoring ${displayName(volume)}.` });
}

export const backUp = (volume) => backUpVolume(volume, displayName(volume));

function create() {
  const text = "A Compose file can use it with external: true. It gets a node when a service first does.";
  return form("New volume", [{ name: "name", label: "Name", required: true }], { text, yes: "Create", submit: posting("/api/volumes", ({ name }) => `Created ${name}.`) });
}

async function remove(volume, copies) {
  const data = copies.reduce((sum, copy) => sum + (copy.size ?? 0), 0);
  const yes = await confirm(`Remove ${displayName(volume)} and its data?`, { text: `This deletes ${data ? `${size(data)} of data` : "its data"} on all nodes. It cannot be undone.`, yes: "Remove permanently", danger: true });
  if (yes && (await act("DELETE", `/api/volumes/${volume.id}`, undefined, `Removed ${displayName(volume)}.`))) go("/volumes");
}
