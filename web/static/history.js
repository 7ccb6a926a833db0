// The History view: a stack's revisions and points, what each revision changed, and rolling back to one after seeing the plan.

import { act } from "./api.js";
import { fileDiffs, revealButton, summary, waves } from "./changes.js";
import { h, withCode } from "./dom.js";
import { icon } from "./icons.js";
import { restorePointItem, readRestorePoints, warningLine } from "./restore-points.js";
import { notify } from "./notices.js";
import { badge, empty, linkTo, since } from "./parts.js";
import { cancelButton, logButton, readHistory } from "./release.js";
import { go, title } from "./router.js";
import { mayDeploy, mayOperate } from "./session.js";
import { read } from "./store.js";
import { withQuery, withSeen } from "./transport.js";
import { View } from "./view.js";

const STATES = {
  pre_deploy: { tone: "busy", label: "running pre_deploy" },
  deploying: { tone: "busy", label: "deploying" },
  succeeded: { tone: "good", label: "succeeded" },
  failed: { tone: "bad", label: "failed" },
  superseded: { tone: "idle", label: "superseded" },
};
const AT_CHECKPOINT = { tone: "busy", label: "taking a checkpoint" };
const NOT_DEPLOYED = { tone: "bad", label: "not deployed" };

/** Identifies an entry in the address. A git commit that failed before it could become a revision has no number. */
const idOf = (entry) => String(entry.number || entry.commit);
const nameOf = (entry) => (entry.number ? `Revision ${entry.number}` : `Commit ${entry.commit}`);

function conditionOf({ number, state, is_at_checkpoint: isAtCheckpoint }) {
  if (!number) return NOT_DEPLOYED;
  return isAtCheckpoint ? AT_CHECKPOINT : (STATES[state] ?? { tone: "idle", label: state });
}

/** Returns both in one list, newest first. A revision counts from when it took effect, which is after its checkpoint. */
function interleave(revisions, points) {
  const rest = [...points].sort((a, b) => b.at - a.at);
  const entries = [];
  for (const revision of revisions) {
    while (!revision.going && rest[0]?.at > (revision.settled_at || revision.started_at)) entries.push(rest.shift());
    entries.push(revision);
  }
  return [...entries, ...rest];
}

// The address is /history/STACK[/REVISION]. `?rollback` shows the plan of a rollback, by default to the last good revision, and `?from=N` another comparison.
customElements.define(
  "view-history",
  class extends View {
    #isBusy = false;
    #keepSecrets = false;
    #isRevealed = false;
    #skippedSteps = new Set();

    get #stack() {
      return this.route.parts[0] ?? "";
    }

    get #api() {
      return `/api/stacks/${encodeURIComponent(this.#stack)}/revisions`;
    }

    get #rollingBack() {
      return this.route.query.has("rollback") && mayDeploy(this.#stack);
    }

    opened() {
      this.#isRevealed = false;
      this.#skippedSteps = new Set(this.route.query.getAll("skip"));
    }

    routeChanged(route) {
      super.routeChanged(route);
      this.opened();
    }

    #chosen({ revisions, target }) {
      const id = this.route.parts[1] || (this.#rollingBack && target && String(target));
      return id ? revisions.find((each) => idOf(each) === id) : revisions[0];
    }

    /** Reads a revision's changes, or the plan of a rollback to it. */
    #readChanges(number) {
      const options = this.#rollingBack ? [["keep_secrets", this.#keepSecrets], ...[...this.#skippedSteps].map((step) => ["skipped_steps", step])] : [["from", this.route.query.get("from") ?? ""]];
      return read(withQuery(`${this.#api}/${number}/${this.#rollingBack ? "rollback" : "diff"}`, [...options, ["reveal", this.#isRevealed]]));
    }

    async #rollBack(number, plan) {
      if (this.#isBusy) return;
      this.#isBusy = true;
      this.update();
      const done = await act("POST", withSeen(`${this.#api}/${number}/rollback`, plan.current), { keep_secrets: this.#keepSecrets, skipped_steps: [...this.#skippedSteps] }, `Rolling ${this.#stack} back to revision ${number}.`);
      for (const warning of done?.warnings ?? []) notify(warning);
      if (done) {
        await go(this.#link(), { replace: true });
        this.draw(); // the plan's button must be gone before it works again
      }
      this.#isBusy = false;
      this.update();
    }

    #chooseSecrets = (event) => {
      this.#keepSecrets = event.target.checked;
      this.update();
    };

    #reveal = (isRevealed) => {
      this.#isRevealed = isRevealed;
      this.update();
    };

    #chooseStep(step, isSkipped) {
      if (isSkipped) this.#skippedSteps.add(step);
      else this.#skippedSteps.delete(step);
      this.update();
    }

    #link(number = "", query = "") {
      return `${linkTo.history(this.#stack)}${number && `/${number}`}${query}`;
    }

    // ------------------------------------------------------------------------------ rendering

    render() {
      const name = this.#stack;
      if (!name) return empty("Choose a stack to see its history.", h("p", {}, h("a", { href: "/stacks" }, "All stacks")));
      const { value: history, error } = readHistory(name);
      const listing = readRestorePoints(name);
      const { points = [], warnings = [] } = listing ?? {};
      title(`History of ${name}`);
      return [
        h(
          "div",
          { class: "row title" },
          h("h1", { class: "grow" }, `History of ${name}`),
          h("a", { class: "button", href: linkTo.stack(name) }, icon("stacks"), "Show stack"),
          mayDeploy(this.#stack) && history?.target && h("a", { class: this.#rollingBack ? "button" : "button primary", href: this.#link(history.target, "?rollback") }, icon("back"), "Roll back"),
        ),
        error && h("p", { class: "refused", role: "alert" }, withCode(error)),
        warnings.map(warningLine),
        history && (history.revisions.length || points.length ? h("div", { class: "columns" }, this.#list(history, listing), history.revisions.length > 0 && this.#details(history)) : listing && empty(`The stack ${name} has no history.`, h("p", {}, h("a", { href: "/stacks" }, "All stacks")))),
      ];
    }

    #list(history, listing) {
      const { revisions, current } = history;
      const chosen = this.#chosen(history);
      const item = (each) =>
        h(
          "li",
          { key: idOf(each) },
          h(
            "a",
            { href: this.#link(idOf(each)), "aria-current": each === chosen ? "true" : undefined },
            h("span", { class: "row" }, h("strong", {}, nameOf(each)), each.number === current && h("span", { class: "muted small" }, "current"), h("span", { class: "grow" }), badge(conditionOf(each))),
            h("span", { class: "break" }, each.description),
            h("span", { class: "muted small break" }, since(each.started_at), " ago", each.author && ` by ${each.author}`, each.number > 0 && each.commit && [" · ", h("code", {}, each.commit)]),
          ),
        );
      const items = interleave(revisions, listing?.points ?? []).map((each) => (each.kind ? restorePointItem(this.#stack, each) : item(each)));
      return h("section", { class: "card", "aria-label": "Revisions and backups" }, h("ol", { class: "revisions" }, items), !listing && h("p", { class: "restore-point muted small" }, "Reading the backups …"));
    }

    #details(history) {
      const chosen = this.#chosen(history);
      if (!chosen) return h("section", { class: "card" }, h("p", {}, `Revision ${this.route.parts[1]} is not in the history.`));
      if (!chosen.number) return h("section", { class: "card stack", "aria-label": "Changes" }, h("div", { class: "row" }, h("h2", { class: "grow" }, nameOf(chosen)), logButton(this.#stack, chosen)), h("p", {}, "This commit could not be deployed. The stack was not changed."), h("pre", { class: "error-text" }, withCode(chosen.error)));
      const { value: found, error } = this.#readChanges(chosen.number);
      const changes = error ? h("p", { class: "refused" }, withCode(error)) : found ? [revealButton(this.#stack, found, this.#isRevealed, this.#reveal), fileDiffs(found.files), summary(found) ? waves(found) : h("p", { class: "muted" }, "No service, config or secret differs.")] : h("p", { class: "muted" }, "Comparing …");
      return h("section", { class: "card stack", "aria-label": "Changes" }, this.#rollingBack ? this.#plan(chosen, error ? undefined : found, changes) : this.#revision(chosen, history, found?.from, changes));
    }

    #plan({ number }, found, changes) {
      return [
        h("h2", {}, `Roll back to revision ${number}${found && summary(found) ? `: ${summary(found)}` : ""}`),
        h("p", { class: "muted" }, "These changes are made in one step. Volumes and their data are not touched."),
        (this.#keepSecrets || found?.can_keep_secrets) && h("label", { class: "checkbox", key: "secrets" }, h("input", { type: "checkbox", checked: this.#keepSecrets, onchange: this.#chooseSecrets }), "Keep the current values of secrets"),
        (found?.steps ?? [...this.#skippedSteps]).map((step) => h("label", { class: "checkbox", key: `step ${step}` }, h("input", { type: "checkbox", checked: this.#skippedSteps.has(step), onchange: (event) => this.#chooseStep(step, event.target.checked) }), `Skip the step ${step}`)),
        found?.warnings?.map(warningLine),
        changes,
        h(
          "div",
          { class: "row", key: "confirm" },
          h("button", { class: "button primary", disabled: this.#isBusy || !found, onclick: () => this.#rollBack(number, found) }, this.#isBusy ? "Rolling back …" : `Roll back ${this.#stack}`),
          h("a", { class: "button", href: this.#link(number) }, "Cancel"),
        ),
      ];
    }

    #revision(chosen, { revisions, current }, from, changes) {
      const { number } = chosen;
      const others = revisions.filter((each) => each !== chosen && each.number);
      return [
        h(
          "div",
          { class: "row" },
          h("h2", {}, `Revision ${number}`),
          h("span", { class: "grow" }),
          logButton(this.#stack, chosen),
          chosen.has_failed_step && number === current && mayDeploy(this.#stack) && h("a", { class: "button", href: this.#link(chosen.restores, `?rollback&skip=${encodeURIComponent(chosen.failed_service)}`) }, "Roll back without this step"),
          chosen.going && cancelButton(this.#stack, chosen),
          mayOperate(this.#stack) && chosen.has_files && h("a", { class: "button", href: `/deploy?${new URLSearchParams({ stack: this.#stack, revision: number })}` }, icon("deploy"), "Edit files"),
          mayDeploy(this.#stack) && chosen.applied && number !== current && h("a", { class: "button", href: this.#link(number, "?rollback") }, icon("back"), "Roll back to this"),
        ),
        chosen.error && h("p", { class: "refused" }, withCode(chosen.error), !chosen.applied && ". No service was changed."),
        chosen.rolled_back_by > 0 && h("p", {}, `It was rolled back automatically by revision ${chosen.rolled_back_by}.`),
        chosen.rollback_refusal && h("p", { class: "plan-warning" }, "It was not rolled back: ", withCode(chosen.rollback_refusal)),
        chosen.warnings.map(warningLine),
        chosen.output && h("figure", { class: "file-diff", key: "output" }, h("figcaption", {}, "Last log lines"), h("pre", {}, chosen.output)),
        others.length > 0 &&
          from !== undefined &&
          h(
            "label",
            { class: "row", key: "from" },
            "Changes since",
            h("select", { value: String(from), onchange: (event) => go(this.#link(number, event.target.value === "0" ? "" : `?from=${event.target.value}`)) }, !from && h("option", { value: "0" }, "nothing"), others.map((each) => h("option", { key: each.number, value: String(each.number) }, `revision ${each.number}`))),
          ),
        changes,
      ];
    }
  },
);
