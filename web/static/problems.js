// The Overview's verdict, and its lists of problems.

import { cluster, nameOf } from "./cluster.js";
import { dismiss, dismissedAmong, pruneDismissals, restore } from "./dismissed.js";
import { h, withCode } from "./dom.js";
import { readDomains } from "./domain-status.js";
import { icon } from "./icons.js";
import { errorLine, linkTo, needsAttention, plural, updateOf, withRemedies } from "./parts.js";
import { may } from "./session.js";
import { changed, read } from "./store.js";

const MAX_PROBLEMS = 12; // per list, except the list of dismissed problems

let showsDismissed = false;

function toggleDismissed() {
  showsDismissed = !showsDismissed;
  changed();
}

/** Returns the `problems` of all kinds, whether all sources have answered, and the `error` of one that cannot. */
function findProblems() {
  const sources = [readDomains(), read("/api/repositories"), may("admin") ? read("/api/channels") : { value: [], error: "" }];
  const [domains, repositories, channels] = sources.map(({ value = [], error }) => (error ? [] : value));
  const ofDomains = domains.filter((domain) => domain.needs_attention).map((domain) => ({ ...domain, kind: "domain", id: `${domain.address} ${domain.service}` }));
  const isComplete = sources.every(({ value, error }) => value && !error);
  if (isComplete) pruneDismissals(["domain"], () => ofDomains);
  const problems = [
    ...cluster.problems(),
    ...ofDomains,
    ...channels.filter(({ problem }) => problem).map((channel) => ({ ...channel, kind: "channel" })),
    ...repositories.filter(({ failed, state }) => failed || state === "retrying").map((repository) => ({ ...repository, kind: "repository" })),
  ];
  return { problems, isComplete, error: sources.find(({ error }) => error)?.error };
}

export function problemLists() {
  if (!cluster.live) return null;
  const { problems, isComplete, error } = findProblems();
  const dismissed = dismissedAmong(problems);
  const shown = problems.filter((problem) => !dismissed.includes(problem));
  if (dismissed.length === 0) showsDismissed = false;
  const isHealthy = isComplete && problems.every(({ minor }) => minor) && !cluster.all("stack").some(needsAttention);
  const toggle = showsDismissed ? "Hide" : "Show";
  return [
    isHealthy && h("p", { class: "healthy", key: "healthy" }, icon("good"), cluster.all("service").length ? "Everything is healthy." : "The cluster is healthy. Nothing is deployed yet."),
    errorLine(error),
    list("major", "Problems", shown.filter(({ minor }) => !minor)),
    list("minor", "Warnings and changes in progress", shown.filter(({ minor }) => minor)),
    dismissed.length > 0 &&
      h(
        "p",
        { class: "row dismissed-count", key: "dismissed count" },
        h("span", { class: "muted" }, plural(dismissed.length, "dismissed problem")),
        h("button", { class: "button quiet", "aria-label": `${toggle} dismissed problems`, onclick: toggleDismissed }, toggle),
      ),
    showsDismissed && list("dismissed", "Dismissed", dismissed),
  ];
}

function list(group, label, problems) {
  if (problems.length === 0) return null;
  const isDismissed = group === "dismissed";
  const listed = isDismissed ? problems : problems.slice(0, MAX_PROBLEMS);
  return h(
    "section",
    { class: `problems ${group}`, key: group, "aria-label": label },
    h("ul", {}, listed.map((problem) => (ITEMS[problem.kind] ?? objectItem)(problem, isDismissed))),
    problems.length > listed.length && h("p", { class: "muted" }, `and ${problems.length - listed.length} more`),
  );
}

const item = (key, href, name, details, iconName = "warn") => h("li", { key }, icon(iconName), h("a", { class: "name", href }, name), h("div", { class: "description" }, details));
const paragraph = (text) => h("p", { class: "break" }, withCode(text));

const ITEMS = {
  repository({ stack, failed, commit, revision, outcome, error, live, trouble }) {
    const summary = failed ? `Commit ${commit} ${outcome === "rolled back" ? "failed and was rolled back" : "failed"}.` : "The repository cannot be read.";
    const description = [h("p", {}, summary, live && ` Commit ${live} is live.`), (failed ? error : trouble).split("\n").map(paragraph)];
    const link = failed && h("a", { class: "button", href: `${linkTo.history(stack)}/${revision || commit}` }, "Show history");
    return item(`repository/${stack}`, linkTo.stack(stack), stack, withRemedies(description, { advice: [] }, link));
  },
  channel: ({ name, problem, remedy }) => item(`channel/${name}`, "/stacks", `channel ${name}`, withRemedies(paragraph(problem), { advice: [remedy] })),
  domain(domain, isDismissed) {
    const { id, address, problem, remedy } = domain;
    return item(`domain/${id}`, "/domains", address, withRemedies(paragraph(problem), { advice: remedy ? [remedy] : [] }, dismissButton(domain, address, isDismissed)));
  },
};

function objectItem(problem, isDismissed) {
  const { kind, id, summary, advice, minor } = problem;
  const object = cluster.get(kind, id);
  const isConverging = minor && kind === "service";
  const update = isConverging && updateOf(object);
  const text = update ? `${update.label}: ${update.done} of ${update.total} tasks replaced.` : summary;
  const remedies = isConverging ? { advice: [] } : { ...problem, advice: advice.slice(0, 2) };
  const details = withRemedies(h("p", {}, withCode(text)), remedies, dismissButton(problem, nameOf(object), isDismissed));
  return item(`${kind}/${id}`, linkTo[kind](object), nameOf(object), details, isConverging ? "restart" : "warn");
}

/** Returns the Dismiss or Undismiss button; null if the problem cannot be dismissed. */
function dismissButton(problem, name, isDismissed) {
  if (!problem.fingerprint) return null;
  const [label, title, action] = isDismissed ? ["Undismiss", "Show this problem again", restore] : ["Dismiss", "Hide this problem until it gets worse or recurs", dismiss];
  const onclick = ({ currentTarget }) => {
    const view = currentTarget.closest("view-overview");
    action(problem);
    view.draw(); // this removes the focused button
    (view.querySelector(".dismissed-count button") ?? view.closest("main")).focus({ preventScroll: true });
  };
  return h("button", { class: "button quiet", key: "dismiss", "aria-label": `${label} ${name}`, title, onclick }, label);
}
