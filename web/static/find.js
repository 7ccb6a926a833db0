// The search dialog (`/`): finds any object by name.

import { cluster, hostOf, nameOf } from "./cluster.js";
import { h, render } from "./dom.js";
import { go } from "./router.js";
import { may } from "./session.js";
import { views } from "./views.js";

const MAX_RESULTS = 40;
const KINDS = [
  ["service", "Service", (o) => `/services/${encodeURIComponent(o.spec.name)}`],
  ["node", "Node", (o) => `/nodes/${encodeURIComponent(nameOf(o))}`],
  ["task", "Task", (o) => `/tasks/${o.id}`],
  ["network", "Network", (o) => `/networks/${encodeURIComponent(o.spec.name)}`],
  ["volume", "Volume", (o) => `/volumes/${encodeURIComponent(o.spec.name)}`],
  ["secret", "Secret", (o) => `/secrets?name=${encodeURIComponent(o.spec.name)}`],
  ["config", "Config", (o) => `/secrets?name=${encodeURIComponent(o.spec.name)}`],
];

function* candidates() {
  for (const view of views) if (view.menu && may(view.needs ?? "viewer")) yield { kind: "Go to", name: view.title, href: view.path };
  for (const stack of stackNames()) yield { kind: "Stack", name: stack, href: `/stacks/${encodeURIComponent(stack)}` };
  for (const [kind, label, href] of KINDS) {
    for (const object of cluster.all(kind)) {
      if (kind === "task" && object.desired_state !== undefined && object.desired_state !== "running") continue;
      yield { kind: label, name: nameOf(object), more: kind === "task" ? hostOf(object.node_id) : "", href: href(object) };
    }
  }
}

export function stackNames() {
  const names = new Set();
  for (const service of cluster.all("service")) {
    const stack = service.spec.labels?.["com.docker.stack.namespace"];
    if (stack) names.add(stack);
  }
  return [...names].sort();
}

/** Scores a match; 0 is none. A match at the start of the name or of a word scores higher. */
function matchScore(text, words) {
  const name = text.toLowerCase();
  let score = 1;
  for (const word of words) {
    const at = name.indexOf(word);
    if (at < 0) return 0;
    score += at === 0 ? 4 : /[^a-z0-9]/.test(name[at - 1]) ? 2 : 1;
  }
  return score + 1 / (1 + name.length);
}

function matches(text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const found = [];
  for (const each of candidates()) {
    const score = words.length ? matchScore(`${each.name} ${each.kind}`, words) : each.kind === "Go to" ? 1 : 0;
    if (score) found.push({ ...each, score });
  }
  return found.sort((a, b) => b.score - a.score).slice(0, MAX_RESULTS);
}

let open = false;

export function find() {
  if (open) return;
  open = true;
  const box = document.createElement("dialog");
  box.className = "find";
  box.setAttribute("aria-label", "Find");
  let text = "";
  let chosen = 0;
  let found = matches("");
  const choose = (each) => {
    box.close();
    if (each) go(each.href);
  };
  const draw = () => {
    render(box, [
      h("input", {
        type: "text",
        role: "combobox",
        "aria-label": "Find a stack, service, task, node, volume ...",
        "aria-expanded": "true",
        "aria-controls": "found",
        "aria-activedescendant": found.length ? `found-${chosen}` : undefined,
        placeholder: "Find a stack, service, task, node, volume …",
        autocomplete: "off",
        spellcheck: "false",
        oninput: onInput,
      }),
      h(
        "ul",
        { id: "found", role: "listbox", "aria-label": "Results" },
        found.map((each, i) =>
          h(
            "li",
            { id: `found-${i}`, role: "option", "aria-selected": String(i === chosen), onclick: () => choose(each) },
            h("span", {}, each.name),
            h("small", {}, each.more ? `${each.kind} on ${each.more}` : each.kind),
          ),
        ),
      ),
      found.length === 0 && h("p", { class: "muted" }, "No matches."),
    ]);
    box.querySelector('[aria-selected="true"]')?.scrollIntoView({ block: "nearest" });
  };
  function onInput(event) {
    text = event.target.value;
    found = matches(text);
    chosen = 0;
    draw();
  }
  box.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && found.length) {
      chosen = (chosen + step + found.length) % found.length;
      draw();
      event.preventDefault();
    } else if (event.key === "Enter") {
      choose(found[chosen]);
      event.preventDefault();
    }
  });
  box.addEventListener("click", (event) => event.target === box && box.close());
  box.addEventListener("close", () => {
    open = false;
    box.remove();
  });
  draw();
  document.body.append(box);
  box.showModal();
}
