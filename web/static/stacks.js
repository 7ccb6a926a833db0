// The Stacks view: all stacks with their services, or one stack with its dependencies and git repository.

import { remove, removeStack, restart, runNow, scale } from "./actions.js";
import { buildCard, runningBuilds } from "./builds.js";
import { channelsCard } from "./channels.js";
import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { graph } from "./graph.js";
import { icon } from "./icons.js";
import { outsideFilesCard } from "./outside-files.js";
import { badge, conditionOfService, conditionOfSummary, empty, imageOf, linkTo, listTable, mayChange, plural, problemBox, problemCard, removalCard, shortName, since, size, stacks } from "./parts.js";
import { previewList, previewText, removePreview } from "./previews.js";
import { readHistory, releaseCard } from "./release.js";
import { connectRepository } from "./repository-form.js";
import { deployButton, repositories, repositoryBadge, repositoryCard } from "./repository.js";
import { removedStacksCard } from "./restore-points.js";
import { go, title } from "./router.js";
import { may, mayOperate } from "./session.js";
import { read } from "./store.js";
import { addressList, revisionText } from "./summary.js";
import { usageOf } from "./usage.js";
import { variablesCard } from "./variables.js";
import { View } from "./view.js";

const ONE_OFF = "pyswarm.one-off-of";
const MAX_ADDRESSES = 3; // in a service's row

customElements.define(
  "view-stacks",
  class extends View {
    /** Returns the stacks with their summaries and repositories. A stack has no services before its first deploy is applied. */
    #stacks() {
      const running = stacks();
      const names = new Set([...repositories().map(({ stack }) => stack), ...cluster.all("stack").map(({ id }) => id)]);
      for (const { name } of running) names.delete(name);
      const waiting = [...names].map((name) => ({ name, services: [] }));
      return [...waiting, ...running].map((each) => ({ ...each, summary: cluster.get("stack", each.name), repository: repositories().find(({ stack }) => stack === each.name) }));
    }

    render() {
      const [name] = this.route.parts;
      title(name ?? "Stacks");
      if (name === undefined) return this.#list();
      const stack = this.#stacks().find((each) => each.name === name);
      if (!stack) return [h("h1", {}, name), cluster.synced && read("/api/repositories").value && empty(`There is no stack named ${name}.`, h("p", {}, h("a", { href: "/stacks" }, "All stacks")))];
      return this.#detail(stack);
    }

    #connectButton(name) {
      const onclick = async () => {
        const stack = await connectRepository(name);
        if (stack && !name) go(linkTo.stack(stack));
      };
      return may("operator") && h("button", { class: "button", key: "connect", onclick }, icon("link"), "Connect repository");
    }

    #list() {
      const found = this.#stacks().filter(({ summary }) => !summary?.preview);
      return [
        h("div", { class: "row title" }, h("h1", { class: "grow" }, "Stacks"), this.#connectButton(), may("operator") && h("a", { class: "button primary", href: "/deploy" }, icon("deploy"), "Deploy")),
        cluster.synced && found.length === 0 && empty("Nothing is deployed yet.", h("p", {}, "Drop a Compose file on ", h("a", { href: "/deploy" }, "Deploy"), ", or run ", h("code", {}, "pyswarm stack deploy -c compose.yml NAME"), ".")),
        h("div", { class: "stack" }, found.map((stack) => this.#card(stack)), removedStacksCard(), channelsCard()),
      ];
    }

    #card({ name, services, summary, repository }) {
      return h(
        "section",
        { class: "card", key: name, "aria-label": name || "Services without a stack" },
        h(
          "div",
          { class: "row" },
          h("h2", { class: "grow" }, name ? h("a", { href: linkTo.stack(name) }, name) : "Without a stack"),
          repository && h("span", { class: "row", key: "git" }, h("span", { class: "muted" }, "git"), repositoryBadge(repository), repository.failed && badge({ tone: "bad", label: `${repository.commit} ${repository.outcome}` })),
          summary?.revision && h("p", { class: "muted", key: "revision" }, revisionText(summary)),
          summary ? badge(conditionOfSummary(summary)) : h("span", { class: "muted" }, plural(services.length, "service")),
        ),
        this.#table(services),
        previewList(name),
      );
    }

    #detail({ name, services, summary, repository }) {
      const previews = previewList(name);
      const gitCard = repository && repositoryCard(repository);
      const isGitNews = Boolean(repository?.failure || repository?.redeploy_failure || repository?.state === "preparing");
      const editable = mayOperate(name) && name && !summary?.preview;
      const unhealthy = services.filter((service) => cluster.status("service", service.id).problem || cluster.status("service", service.id).notice);
      return [
        h(
          "div",
          { class: "row title with-lead" },
          h("div", { class: "grow" }, h("div", { class: "row" }, h("h1", {}, name || "Without a stack"), summary && badge(conditionOfSummary(summary))), summary && lead(summary)),
          h(
            "div",
            { class: "row" },
            repository && deployButton(repository),
            editable && h("a", { class: repository ? "button" : "button primary", key: "edit", href: `/deploy?stack=${encodeURIComponent(name)}` }, icon("edit"), repository ? "Edit" : "Edit and deploy"),
            h("a", { class: "button", href: `/logs?of=${encodeURIComponent(name)}` }, icon("logs"), "Logs"),
            name && h("a", { class: "button", href: linkTo.history(name) }, icon("back"), "History"),
          ),
        ),
        h(
          "div",
          { class: "stack" },
          unhealthy.map((service) => h("div", { key: service.id }, h("h2", { class: "problem-heading" }, h("a", { href: linkTo.service(service) }, shortName(service))), problemCard("service", service.id))),
          summary?.problems.map(({ about, level, cause, remedy, fixes }) => h("div", { key: `${about} ${cause}` }, h("h2", { class: "problem-heading break" }, about), problemBox({ lines: [cause], advice: remedy ? [remedy] : [], fixes }, level === "unhealthy"))),
          summary?.closed && h("div", { key: "closed" }, problemBox({ lines: [summary.closed], advice: [] }, false)),
          summary?.maintenance && h("div", { key: "maintenance" }, problemBox({ lines: [summary.maintenance], advice: [] }, false)),
          name && releaseCard(name),
          isGitNews && gitCard,
          runningBuilds().filter((build) => build.stack === name).map(buildCard),
          h("section", { class: "card", key: "services" }, h("div", { class: "row" }, h("h2", { class: "grow" }, "Services"), name && h("a", { class: "small", href: `/?stack=${encodeURIComponent(name)}` }, "Show on nodes")), this.#table(services)),
          name && variablesCard(name),
          name && outsideFilesCard(name),
          previews && h("section", { class: "card", key: "previews" }, h("h2", {}, "Previews"), previews),
          !isGitNews && gitCard,
          editable && !repository && read("/api/repositories").value && h("section", { class: "card row", key: "connect" }, h("h2", { class: "grow" }, "Git repository"), this.#connectButton(name)),
          !summary?.preview && channelsCard(name),
          services.some((each) => each.spec.depends_on?.length) && h("section", { class: "card", key: "graph" }, h("h2", {}, "Dependencies"), graph(services)),
          name && mayOperate(name) && removalCard("Remove this stack", () => (summary?.preview ? removePreview(summary) : removeStack(name)).then((done) => done && go("/stacks"))),
        ),
      ];
    }

    #table(services) {
      if (services.length === 0) return h("p", { class: "muted" }, "No services are deployed.");
      return listTable(["Service", "State", "Image", "Addresses", "Usage"], services.map((service) => this.#row(service)), { actions: true, class: "list folds services" });
    }

    #row(service) {
      const used = usageOf("service", service.id);
      const [stack] = this.route.parts;
      const { declared_services: declared = [], revisions = [] } = (stack && readHistory(stack).value) || {};
      const leftover = declared.length > 0 && !declared.includes(service.spec.name) && !(ONE_OFF in service.spec.labels) && !revisions.some(({ going }) => going);
      return h(
        "tr",
        { key: service.id },
        h("td", {}, h("div", {}, h("a", { class: "strong break", href: linkTo.service(service) }, shortName(service)), leftover && h("p", { class: "small bad-text" }, "Leftover: not in the Compose file"))),
        h("td", { "data-label": "State" }, badge(conditionOfService(service))),
        h("td", { "data-label": "Image", class: "break muted" }, imageOf(service).written.split("@")[0]),
        h("td", { "data-label": "Addresses" }, addressList(cluster.status("service", service.id).summary?.addresses, MAX_ADDRESSES)),
        h("td", { "data-label": "Usage", class: "muted nowrap" }, used && `${used.cpu.toFixed(1)} CPU, ${size(used.memory)}`),
        h(
          "td",
          { class: "end" },
          mayChange(service) &&
            h(
              "span",
              { class: "tools" },
              ["replicated", undefined].includes(service.spec.mode?.kind) && h("button", { class: "button quiet", "aria-label": `Scale ${service.spec.name}`, onclick: () => scale(service) }, "Scale"),
              service.spec.cron ? tool("Run now", "start", service, () => runNow(service)) : tool("Restart", "restart", service, () => restart(service)),
              tool("Remove", "remove", service, () => remove(service)),
            ),
        ),
      );
    }
  },
);

/** The top of a stack's page: where the application is, what is deployed, and where its data is. */
function lead(summary) {
  const { addresses, revision, volumes, preview } = summary;
  const volumeText = ({ name, display_name: displayName, node, backed_up_at: backedUpAt }) => [h("a", { href: linkTo.volume({ spec: { name } }) }, displayName), node && ` on ${node}`, backedUpAt > 0 && [", backed up ", since(backedUpAt), " ago"]];
  if (!addresses.length && !revision && !volumes.length && !preview) return null;
  return h(
    "section",
    { class: "lead", key: "lead", "aria-label": "Application" },
    addressList(addresses),
    preview && previewText(preview),
    revision && h("p", { class: "muted break", key: "revision" }, revisionText(summary), revision.author && ` by ${revision.author}`, revision.commit && [" · ", h("code", {}, revision.commit)], revision.description && ` · ${revision.description}`),
    volumes.length > 0 && h("p", { class: "muted break", key: "volumes" }, volumes.length === 1 ? "Volume " : "Volumes ", volumes.map((volume, i) => [i > 0 && " · ", volumeText(volume)])),
  );
}

function tool(label, iconName, service, onclick) {
  return h("button", { class: "round", "aria-label": `${label} ${service.spec.name}`, title: label, onclick }, icon(iconName));
}
