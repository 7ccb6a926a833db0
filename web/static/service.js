// The view of one service: its status, configuration and actions.

import { pause, promote, remove, restart, resume, rollBack, runNow, scale, start, stop, updateImage } from "./actions.js";
import { showCores } from "./chart.js";
import { byName, cluster, nameOf } from "./cluster.js";
import { h, withCode } from "./dom.js";
import { domainsCard } from "./domains.js";
import { icon } from "./icons.js";
import { outsideFilesCard } from "./outside-files.js";
import { alive, badge, conditionOf, conditionOfService, cores, elapsed, empty, facts, formatDuration, imageOf, isLost, linkTo, listTable, mayChange, nodeLink, plural, problemCard, quoted, removalCard, shortName, shouldRun, since, size, stackOf, stateOf, updateOf } from "./parts.js";
import { go, title } from "./router.js";
import { read } from "./store.js";
import { addressList } from "./summary.js";
import { usageOf } from "./usage.js";
import { usageCharts } from "./usage_charts.js";
import { View } from "./view.js";

customElements.define(
  "view-service",
  class extends View {
    #revealed = ""; // the version whose values the user has asked for

    render() {
      const name = this.route.parts[0] ?? "";
      const service = cluster.named("service", name);
      title(name || "Service");
      if (!service) return [h("h1", {}, name), cluster.synced && empty(`There is no service named ${name}.`, h("p", {}, h("a", { href: "/stacks" }, "All services")))];
      const stack = stackOf(service);
      const outside = stack && outsideFilesCard(stack, service.spec.name);
      const removal = mayChange(service) && removalCard("Remove this service", () => remove(service).then((done) => done && go(stack ? linkTo.stack(stack) : "/stacks")));
      const { summary, problem } = cluster.status("service", service.id);
      return [
        h(
          "div",
          { class: "row title with-lead" },
          h("div", { class: "grow" }, stack && h("p", { class: "small" }, h("a", { href: linkTo.stack(stack) }, stack)), h("div", { class: "row" }, h("h1", {}, shortName(service)), badge(conditionOfService(service))), summary?.addresses.length > 0 && h("div", { class: "lead" }, addressList(summary.addresses))),
          this.#actions(service),
        ),
        h("div", { class: "stack" }, !(updateOf(service) && problem?.minor) && problemCard("service", service.id), this.#update(service), this.#tasks(service), this.#database(service), domainsCard(service), outside || null, h("div", { class: "pair" }, this.#usage(service), this.#facts(service)), this.#configuration(service), removal),
      ];
    }

    #actions(service) {
      const kind = service.spec.mode?.kind ?? "replicated";
      const stopped = service.spec.stopped;
      const awaitsUser = mayChange(service) && (stopped || service.in_canary || service.job_status?.paused_at);
      return h(
        "div",
        { class: "row" },
        h("a", { class: awaitsUser ? "button" : "button primary", href: `/logs?of=${encodeURIComponent(service.spec.name)}` }, icon("logs"), "Logs"),
        mayChange(service) && [
          ["replicated", "replicated-job"].includes(kind) && !service.spec.cron && h("button", { key: "scale", class: "button", onclick: () => scale(service) }, icon("scale"), "Scale"),
          h("button", { key: "image", class: "button", onclick: () => updateImage(service) }, icon("image"), "Image"),
          service.spec.cron ? h("button", { key: "run", class: "button", onclick: () => runNow(service) }, icon("start"), "Run now") : h("button", { key: "restart", class: "button", onclick: () => restart(service) }, icon("restart"), "Restart"),
          service.spec.cron && (service.job_status?.paused_at ? h("button", { key: "resume", class: "button primary", onclick: () => resume(service) }, icon("start"), "Resume") : h("button", { key: "pause", class: "button", onclick: () => pause(service) }, icon("stop"), "Pause")),
          service.in_canary && h("button", { key: "promote", class: "button primary", onclick: () => promote(service) }, icon("good"), "Promote"),
          service.previous_spec_version && h("button", { key: "back", class: "button", onclick: () => rollBack(service) }, icon("back"), "Roll back"),
          kind === "replicated" && (stopped ? h("button", { key: "start", class: "button primary", onclick: () => start(service) }, icon("start"), "Start") : h("button", { key: "stop", class: "button destructive", onclick: () => stop(service) }, icon("stop"), "Stop")),
        ],
      );
    }

    /** Shows an update's progress, with one step per slot. */
    #update(service) {
      const update = updateOf(service);
      if (!update) return null;
      const { problem } = cluster.status("service", service.id);
      const explained = problem && !problem.minor; // the problem's card has the cause
      const now = service.spec_version ?? 1;
      const slots = new Map();
      for (const task of cluster.tasksOf(service.id).filter((each) => alive(each) && shouldRun(each))) slots.set(task.slot ?? task.node_id, [...(slots.get(task.slot ?? task.node_id) ?? []), task]);
      const steps = [...slots.values()].map((tasks) => {
        const updated = tasks.find((task) => task.spec_version === now);
        return updated ? (stateOf(updated) === "running" ? "done" : "starting") : "left";
      });
      return h(
        "section",
        { class: "card", key: "update", "aria-label": update.label },
        h("div", { class: "row" }, h("h2", { class: "grow" }, update.label), h("span", { class: "muted" }, `${update.done} of ${update.total} tasks replaced`), update.tone === "busy" && service.update_status.started_at && elapsed(service.update_status.started_at)),
        h("div", { class: "steps", "aria-hidden": "true" }, ["done", "starting", "left"].flatMap((kind) => steps.filter((step) => step === kind).map((step) => h("span", { class: step })))),
        update.message && !explained && h("p", { class: "muted" }, withCode(update.message)),
      );
    }

    #tasks(service) {
      const history = this.route.query.get("history") !== null;
      const all = cluster.tasksOf(service.id);
      const shown = all
        .filter((task) => history || (alive(task) && shouldRun(task)) || (shouldRun(task) && stateOf(task) === "complete"))
        .sort((a, b) => (a.slot ?? 0) - (b.slot ?? 0) || byName(nameOf(a), nameOf(b)) || (b.meta?.created_at ?? 0) - (a.meta?.created_at ?? 0));
      const serviceUrl = linkTo.service(service);
      return h(
        "section",
        { class: "card", key: "tasks", "aria-label": "Tasks" },
        h("div", { class: "row" }, h("h2", { class: "grow" }, "Tasks"), h("a", { class: "small", href: history ? serviceUrl : `${serviceUrl}?history` }, history ? "Hide stopped tasks" : "Show stopped tasks")),
        shown.length === 0
          ? h("p", { class: "muted" }, "No tasks are running or requested.")
          : listTable(["Task", "State", "Node", "Age", "Usage"], shown.map((task) => this.#task(service, task)), { actions: true, class: "list folds tasks" }),
      );
    }

    #task(service, task) {
      const condition = conditionOf(task);
      const used = usageOf("task", task.id, { service: service.id });
      return h(
        "tr",
        { key: task.id },
        h("td", {}, h("a", { class: "strong", href: linkTo.task(task) }, task.slot ? `${task.service_name}.${task.slot}` : nameOf(task))),
        h("td", { "data-label": "State" }, h("div", {}, badge(condition), condition.reason && h("p", { class: "break" }, withCode(condition.reason), stateOf(task) === "preparing" && [" (", elapsed(task.status.timestamp), ")"]))),
        h("td", { "data-label": "Node" }, nodeLink(task.node_id)),
        h("td", { "data-label": "Age", class: "muted nowrap" }, since(task.status?.timestamp)),
        h("td", { "data-label": "Usage", class: "muted nowrap" }, used && `${used.cpu.toFixed(2)} CPU, ${size(used.memory)}`),
        h(
          "td",
          { class: "end" },
          h(
            "span",
            { class: "tools" },
            h("a", { class: "round", href: `/logs?of=${task.id}`, "aria-label": `Logs of ${nameOf(task)}`, title: "Logs" }, icon("logs")),
            stateOf(task) === "running" && mayChange(service) && h("a", { class: "round", href: `/shell/${task.id}`, "aria-label": `Shell in ${nameOf(task)}`, title: "Shell" }, icon("shell")),
          ),
        ),
      );
    }

    #database(service) {
      const { database } = cluster.status("service", service.id);
      if (!database) return null;
      const runs = cluster.tasksOf(service.id).some((task) => stateOf(task) === "running" && !isLost(task));
      const offered = database.dumpable && runs && mayChange(service);
      return h(
        "section",
        { class: "card", key: "database", "aria-label": "Database" },
        h("div", { class: "row" }, h("h2", { class: "grow" }, "Database"), offered && h("a", { class: "button", href: `/api/services/${service.id}/dump`, download: "" }, "Download a dump")),
        facts([
          ["Engine", database.engine],
          ["Version", database.version],
          ["Last dump", database.dumpable && (service.dumped_at ? [since(service.dumped_at), " ago"] : "never")],
        ]),
      );
    }

    #usage(service) {
      const used = usageOf("service", service.id, { service: service.id });
      const count = cluster.tasksOf(service.id).filter((task) => stateOf(task) === "running" && !isLost(task)).length;
      const { limits = {}, reservations = {} } = service.spec.task?.resources ?? {};
      return h(
        "section",
        { class: "card", key: "uses", "aria-label": "Resource usage" },
        usageCharts(
          "Resource usage",
          service.id,
          used,
          [
            { name: "cpu", label: "CPU cores", limit: ((limits.nano_cpus ?? 0) / 1e9) * count, show: showCores },
            { name: "memory", label: "Memory", limit: (limits.memory ?? 0) * count, show: size },
          ],
          count ? "Waiting for the first report …" : "No tasks are running.",
        ),
        facts([
          ["Limits per task", [limits.nano_cpus && cores(limits.nano_cpus), limits.memory && size(limits.memory), limits.pids && `${limits.pids} processes`].filter(Boolean).join(", ")],
          ["Reserved per task", [reservations.nano_cpus && cores(reservations.nano_cpus), reservations.memory && size(reservations.memory)].filter(Boolean).join(", ")],
        ]),
      );
    }

    #facts(service) {
      const { written, digest } = imageOf(service);
      const mode = service.spec.mode ?? {};
      const container = service.spec.task?.container ?? {};
      const placement = service.spec.task?.placement ?? {};
      const cron = service.spec.cron;
      const schedule = cluster.status("service", service.id).summary?.schedule;
      return h(
        "section",
        { class: "card", key: "facts", "aria-label": "Details" },
        h("h2", {}, "Details"),
        facts([
          ["Image", [h("span", {}, written), digest && h("p", { class: "small muted mono break" }, digest)]],
          ["Mode", { replicated: "", global: "Global: one task on every eligible node", "replicated-job": `Job with ${plural(mode.total_completions ?? 1, "completion")}`, "global-job": "Global job: once on every eligible node" }[mode.kind ?? "replicated"]],
          ["Schedule", cron && `${cron.schedule}${cron.time_zone ? ` (${cron.time_zone})` : ""}`],
          ["Last run", schedule && [schedule.last_outcome, schedule.last_ended_at > 0 && [" ", since(schedule.last_ended_at), " ago"]]],
          ["Next run", schedule && (schedule.next_run_at ? new Date(schedule.next_run_at * 1000).toLocaleString() : "none")],
          ["Autoscaling", service.spec.autoscale && `between ${service.spec.autoscale.min ?? 1} and ${service.spec.autoscale.max ?? 10}`],
          ["Depends on", (service.spec.depends_on ?? []).map((dep) => h("p", { key: dep.service }, h("a", { href: `/services/${encodeURIComponent(dep.service)}` }, dep.service), h("span", { class: "muted" }, ` (${(dep.condition ?? "service_started").replace("service_", "").replaceAll("_", " ")})`)))],
          ["Constraints", (placement.constraints ?? []).map((each) => h("p", { key: each }, h("code", {}, each)))],
          ["User", container.user],
          ["Created", since(service.meta?.created_at) && [since(service.meta?.created_at), " ago"]],
          ["Updated", service.meta?.updated_at && service.meta.updated_at !== service.meta.created_at ? [since(service.meta.updated_at), " ago"] : ""],
          ["Events", h("a", { href: `/events?of=${encodeURIComponent(service.spec.name)}` }, "Show events")],
        ]),
      );
    }

    /** Returns the service's spec. It has its values only if the user has asked for those of this version. */
    #shownSpec(service) {
      const isRevealed = this.#revealed === `${service.id} ${service.version}`;
      return ((isRevealed && read(`/api/objects/service/${service.id}`).value) || service).spec;
    }

    /** An operator's labels arrive unmasked, so the page hides their values until she asks. */
    #labels(service) {
      const spec = this.#shownSpec(service);
      const hides = spec === service.spec && mayChange(service);
      const labels = Object.entries(spec.labels ?? {}).filter(([name]) => !name.startsWith("com.docker.stack."));
      return labels.map(([name, value]) => [name, hides && value && !/^(pyswarm|com\.docker)\./.test(name) ? "(hidden)" : value]);
    }

    #valuesButton(service) {
      const isRevealed = this.#shownSpec(service) !== service.spec;
      if (!isRevealed && !JSON.stringify([service.spec.task, this.#labels(service)]).includes("(hidden)")) return null;
      if (!mayChange(service)) return h("p", { class: "small muted" }, "Only operators can see the hidden values.");
      const toggle = () => {
        this.#revealed = isRevealed ? "" : `${service.id} ${service.version}`;
        this.update();
      };
      return h("button", { class: "link", key: "toggle", onclick: toggle }, isRevealed ? "Hide values" : "Show values");
    }

    #configuration(service) {
      const { container = {}, networks = [] } = this.#shownSpec(service).task ?? {};
      const health = container.healthcheck;
      const rows = [
        ["Networks", networks.map(({ target, aliases = [] }) => {
          const network = cluster.get("network", target) ?? cluster.named("network", target);
          return h("p", { key: target }, network ? h("a", { href: linkTo.network(network) }, network.spec.name) : target, aliases.length > 0 && h("span", { class: "muted" }, ` as ${aliases.join(", ")}`));
        })],
        ["Mounts", (container.mounts ?? []).map((mount) => h("p", { key: mount.target }, h("code", {}, mount.target), " ", h("span", { class: "muted" }, mount.type ?? "volume"), " ", (mount.type ?? "volume") === "volume" && mount.source ? h("a", { href: `/volumes/${encodeURIComponent(mount.source)}` }, mount.source) : mount.source ?? mount.project_path, mount.read_only && h("span", { class: "muted" }, " read-only")))],
        ["Secrets", (container.secrets ?? []).map((each) => h("p", { key: each.source_name }, h("a", { href: `/secrets?name=${encodeURIComponent(each.source_name)}` }, each.source_name)))],
        ["Configs", (container.configs ?? []).map((each) => h("p", { key: each.source_name }, h("a", { href: `/secrets?name=${encodeURIComponent(each.source_name)}` }, each.source_name), h("span", { class: "muted" }, ` at ${each.target}`)))],
        ["Command", [...(container.command ?? []), ...(container.args ?? [])].map((word) => (word === "(hidden)" ? word : quoted(word))).join(" ")],
        ["Environment", (container.env ?? []).map((each) => h("p", { class: "mono break" }, each))],
        ["Health check", health?.test && [h("code", {}, health.test.slice(1).join(" ") || health.test[0]), health.interval && h("span", { class: "muted" }, ` every ${formatDuration(health.interval)}`)]],
        ["Labels", this.#labels(service).map(([name, value]) => h("p", { key: name, class: "mono break" }, `${name}=${value}`))],
      ];
      if (!rows.some(([, value]) => value?.length)) return null;
      return h("section", { class: "card", key: "inside", "aria-label": "Configuration" }, h("h2", {}, "Configuration"), facts(rows), this.#valuesButton(service));
    }
  },
);
