// The Deploy view: edit or drop a Compose file, see its errors, see the plan, and follow the deploy.

import { act, fetchJson, socket } from "./api.js";
import { revealButton, summary, waves } from "./changes.js";
import { cluster } from "./cluster.js";
import { confirm } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { composeFile, content, readDropped, wholeDirectories } from "./dropped.js";
import "./editor.js";
import { notifyError } from "./notices.js";
import { linkTo, plural } from "./parts.js";
import { go } from "./router.js";
import { addressList } from "./summary.js";
import { View } from "./view.js";

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    deploy:
      replicas: 2
`;

const DISCARDED = "The changes in the editor that were not deployed are discarded.";

// Signs of a Coolify template or of Traefik's labels. The server decides what there is to convert.
const CONVERTIBLE = /VIRTUAL_HOST|captainVersion|caddy(_\d+)?\.\w*reverse_proxy|\[config[.\]]|^# slogan:|SERVICE_(URL|FQDN|PASSWORD|USER|BASE64)_|exclude_from_hc|is_directory|traefik\.(http|enable)/im;

// The draft is kept while the user visits other views. `deployed` is set if its files are those of a revision.
// `base` is the `{stack, number}` of the revision that was current when they were opened or last deployed.
// `variables` holds the entered values by name, and `fields` the `{name, required, hint}` that have an input field.
const blank = () => ({ stack: "", resolve: true, main: "compose.yml", files: new Map([["compose.yml", ""]]), pool: new Map(), directories: [], variables: new Map(), fields: [], prune: false, atomic: false, deployed: null, base: null, edited: false });
const draft = blank();

addEventListener("beforeunload", (event) => draft.edited && event.preventDefault());

/** Returns the fields after a check. One that was filled in keeps its place, until valid files no longer use it. */
function fieldsAfter({ problems, missing_variables: missing, entered_variables: entered }) {
  const known = new Map([...draft.fields, ...missing].map((field) => [field.name, field]));
  const isNeeded = (name) => missing.some((field) => field.name === name) || entered.includes(name) || (problems.length > 0 && draft.variables.has(name));
  for (const name of known.keys()) if (!isNeeded(name)) draft.variables.delete(name);
  return [...known.values()].filter(({ name }) => isNeeded(name));
}

customElements.define(
  "view-deploy",
  class extends View {
    #open = draft.main;
    #checked = { problems: [], warnings: [], missing: [], services: [] };
    #timer = 0;
    #checking = false; // the server has not checked the current text yet
    #checks = 0;
    #plan = null;
    #busy = "";
    #done = null; // {actions, warnings, services}
    #progress = null;
    #stream = null;
    #finished = false;
    #note = ""; // why the stack's deployed files are not shown
    #domains = "";
    #imported = null; // the last conversion: {before, text, notes}

    opened() {
      const stack = this.route.query.get("stack");
      if (stack) this.#edit(stack, this.route.query.get("revision") ?? "");
      else if (!draft.edited) this.#clear();
      if (draft.files.get(draft.main)) this.#check();
    }

    routeChanged(route) {
      super.routeChanged(route);
      this.opened();
    }

    #clear(stack = "") {
      Object.assign(draft, blank(), { stack });
      this.#open = draft.main;
      this.#note = "";
      this.#changed();
    }

    #startOver = async () => {
      if (draft.edited && !(await confirm("Start a new stack?", { text: DISCARDED, yes: "Discard changes" }))) return;
      draft.edited = false;
      go("/deploy");
    };

    /** Opens a stack's deployed files. A draft with changes that were not deployed is replaced only if the user agrees. */
    async #edit(stack, revision) {
      const resumed = draft.stack === stack && (!revision || revision === String(draft.deployed?.revision));
      if (draft.edited && resumed) return;
      if (draft.edited && !(await confirm(`Open the files of ${stack}?`, { text: DISCARDED, yes: "Open" }))) return;
      this.#clear(stack);
      try {
        const { main, files, ...deployed } = await fetchJson("GET", `/api/stacks/${encodeURIComponent(stack)}/files?${new URLSearchParams({ revision })}`);
        if (draft.edited || draft.stack !== stack) return;
        Object.assign(draft, { main, files: new Map([[main, ""], ...Object.entries(files)]), deployed, base: { stack, number: deployed.current }, resolve: false });
        this.#open = main;
      } catch (error) {
        this.#note = error.message;
      }
      this.#changed();
    }

    closed() {
      clearTimeout(this.#timer);
      this.#stream?.close();
    }

    get #body() {
      return { stack: draft.stack, main: draft.main, files: Object.fromEntries(draft.files), directories: draft.directories, variables: Object.fromEntries(draft.variables), prune: draft.prune, resolve: draft.resolve, atomic: draft.atomic, origin: draft.deployed?.origin };
    }

    // ------------------------------------------------------------------------------ the files

    #write(name, text) {
      draft.files.set(name, text);
      draft.edited = true;
      this.#changed();
    }

    /** Discards the plan, and checks the file once the user pauses typing. */
    #changed() {
      this.#plan = this.#done = this.#progress = null;
      this.#stream?.close();
      this.#checking = true;
      this.#checks++; // the answer to a check in progress is out of date
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.#check(), 250);
      this.update();
    }

    async #check() {
      const check = ++this.#checks;
      if (!draft.files.get(draft.main)) {
        this.#checked = { problems: [], warnings: [], missing: [], services: [] };
        this.#checking = false;
        return this.update();
      }
      this.#checking = true;
      try {
        const found = await fetchJson("POST", "/api/compose/check", this.#body);
        if (check !== this.#checks) return;
        this.#checked = found;
        draft.fields = fieldsAfter(found);
        const bound = [...draft.pool.keys()].filter((name) => found.binds.some((path) => path === "." || `${name}/`.startsWith(`${path}/`)));
        const available = [...found.missing, ...bound].filter((name) => draft.pool.has(name) && !draft.files.has(name));
        for (const name of available) draft.files.set(name, await content(draft.pool.get(name)));
        if (available.length) return this.#check();
      } catch (error) {
        if (check === this.#checks) this.#checked = { problems: [{ line: 0, text: error.message }], warnings: [], missing: [], services: [] };
      }
      if (check === this.#checks) this.#checking = false;
      this.update();
    }

    /** Adds dropped files. A dropped Compose file replaces the current one. */
    async #addFiles(transfer) {
      const found = await readDropped(transfer);
      for (const [name, file] of found) draft.pool.set(name, file);
      const main = composeFile(found);
      draft.edited = true;
      try {
        if (main) {
          if (draft.deployed) Object.assign(draft, { files: new Map(), deployed: null });
          draft.directories = wholeDirectories(found);
          if (draft.directories.length) Object.assign(draft, { files: new Map(), pool: found });
          for (const name of [draft.main, ...found.keys()]) draft.files.delete(name); // the check reads those that it needs again
          draft.main = this.#open = main;
          draft.files.set(main, await content(found.get(main)));
          if (found.has(".env")) draft.files.set(".env", await content(found.get(".env")));
        } else {
          for (const [name, file] of found) draft.files.set(name, await content(file));
        }
      } catch (error) {
        notifyError(`The file cannot be read: ${error.message}`);
      }
      this.#changed();
    }

    #convert = async () => {
      const before = draft.files.get(draft.main);
      // Traefik's own configuration may be in the dropped folder, also if errors kept the check from asking for it.
      for (const [name, file] of draft.pool) if (/traefik\.(ya?ml|toml)$/.test(name) && !draft.files.has(name)) draft.files.set(name, await content(file));
      const imported = await act("POST", "/api/compose/import", { ...this.#body, domains: this.#domains.split(/[\s,]+/).filter(Boolean) });
      if (!imported || draft.files.get(draft.main) !== before) return;
      this.#imported = { before, ...imported };
      this.#write(draft.main, imported.text);
    };

    // ------------------------------------------------------------------------------ the deploy

    async #post(operation, path, start) {
      this.#busy = operation;
      this.update();
      const found = await act("POST", path, { ...this.#body, start });
      this.#busy = "";
      this.update();
      return found;
    }

    #showPlan = async (event) => {
      event.preventDefault();
      this.#done = this.#progress = null;
      await this.#loadPlan(false);
      if (this.#plan) requestAnimationFrame(() => this.querySelector(".plan")?.scrollIntoView({ block: "nearest" }));
    };

    #loadPlan = async (isRevealed) => {
      const plan = await this.#post("plan", `/api/compose/plan?reveal=${isRevealed}`);
      this.#plan = plan && { ...plan, isRevealed };
      this.update();
    };

    #deploy = async () => {
      const done = await this.#post("deploy", "/api/compose/deploy", this.#plan.start);
      if (!done) {
        this.#plan = null; // it may be out of date
        return;
      }
      draft.base = { stack: draft.stack, number: done.revision };
      draft.edited = false;
      Object.assign(draft, { variables: new Map(), fields: [] }); // they are stored now
      if (done.supervised) return go(linkTo.history(draft.stack));
      this.#done = done;
      this.#finished = !done.services.length;
      if (done.services.length) this.#follow(new URLSearchParams({ stack: draft.stack, revision: done.revision }));
      this.update();
    };

    #follow(query) {
      this.#stream = socket(`/api/progress?${query}`, {
        message: (message) => {
          this.#progress = message;
          this.#finished = Boolean(message.done || message.failed);
          this.update();
        },
        closed: (reason) => {
          if (!this.#finished && this.isConnected) setTimeout(() => this.#follow(query), 1000);
          if (reason) notifyError(reason);
        },
      });
    }

    // ------------------------------------------------------------------------------ rendering

    render() {
      const { problems, warnings } = this.#checked;
      const text = draft.files.get(this.#open) ?? "";
      const isText = typeof text === "string";
      const inOpenFile = (each) => each.line && each.file === this.#open;
      return h(
        "div",
        { class: "columns", ondragover: (event) => event.preventDefault(), ondrop: (event) => (event.preventDefault(), this.#addFiles(event.dataTransfer)) },
        h(
          "form",
          { class: "stack", onsubmit: this.#showPlan },
          h(
            "div",
            { class: "row" },
            h("h1", { class: "break" }, draft.base?.stack === draft.stack ? `Edit ${draft.stack}` : "Deploy"),
            h("span", { class: "grow" }),
            (draft.edited || draft.base) && h("button", { type: "button", class: "button", key: "new", onclick: this.#startOver }, "New stack"),
            h("label", { class: "button" }, "Choose files", h("input", { type: "file", multiple: true, class: "visually-hidden", onchange: (event) => this.#addFiles(event.target) })),
          ),
          h("p", { class: "muted", hidden: !this.#description }, withCode(this.#description)),
          h(
            "div",
            { class: "editor-pane" },
            h(
              "div",
              { class: "files", role: "group", "aria-label": "Files" },
              [...draft.files.keys()].map((name) =>
                h(
                  "span",
                  { key: name, class: name === this.#open ? "tab open" : "tab" },
                  h("button", { type: "button", "aria-pressed": String(name === this.#open), onclick: () => this.#openFile(name) }, name),
                  name !== draft.main && h("button", { type: "button", class: "close", "aria-label": `Remove ${name}`, onclick: () => this.#removeFile(name) }, "×"),
                ),
              ),
            ),
            isText
              ? h("code-editor", { own: true, data: { text, problems: problems.filter(inOpenFile), name: this.#open }, ontyped: (event) => this.#write(this.#open, event.detail) })
              : h("p", { class: "muted binary" }, "This is a binary file."),
            isText && !text && h("p", { class: "muted empty" }, "Drop a Compose file or its folder here, write one, or ", h("button", { type: "button", class: "link", onclick: () => this.#write(this.#open, EXAMPLE) }, "start from an example"), "."),
          ),
          this.#conversion(),
          this.#fileStatus(problems, warnings),
          this.#variableFields(),
          h(
            "div",
            { class: "row" },
            h("label", { class: "name" }, h("span", {}, "Stack"), h("input", { name: "stack", value: draft.stack, required: true, pattern: "[^'\\x22\\s]+", placeholder: "shop", autocomplete: "off", spellcheck: "false", oninput: (event) => this.#setStackName(event.target.value) })),
            h("span", { class: "grow" }),
            h("button", { class: this.#plan ? "button show-plan" : "button show-plan primary", disabled: !text || problems.length > 0 || this.#checking || this.#busy !== "" }, this.#busy === "plan" ? "Planning …" : "Show plan"),
          ),
          this.#choice("prune", "Remove services that are no longer in the file (prune)"),
          this.#choice("resolve", "Resolve image tags to their latest digests"),
          this.#choice("atomic", "Roll the release back if it fails (atomic)"),
        ),
        h("section", { class: "stack plan", "aria-live": "polite" }, this.#done ? this.#progressView() : this.#planView()),
      );
    }

    get #description() {
      if (!draft.deployed) return draft.edited ? "" : this.#note;
      if (draft.deployed.secrets.includes(this.#open)) return "The value of a secret is never shown. Leave this placeholder to keep it, or replace it with a new value.";
      const variables = Object.keys(draft.deployed.origin.variables);
      return `These are the files of revision ${draft.deployed.revision}${draft.deployed.edited ? ", with the changes that were made outside them" : ""}.${variables.length ? ` It also keeps the variables ${variables.map((name) => `\`${name}\``).join(", ")}.` : ""}`;
    }

    #choice(name, text) {
      return h("label", { class: "choice" }, h("input", { type: "checkbox", checked: draft[name], onchange: (event) => ((draft[name] = event.target.checked), this.#changed()) }), h("span", {}, text));
    }

    /** Offers the conversion of `stack import`, and afterwards shows its notes. */
    #conversion() {
      const text = draft.files.get(draft.main);
      const card = (title, ...children) => h("section", { class: "card stack", key: "conversion", "aria-label": "Conversion" }, h("h2", {}, title), children);
      const button = (label, onclick) => h("button", { type: "button", class: "button", onclick }, label);
      if (this.#imported && this.#imported.text === text) {
        const { before, notes } = this.#imported;
        const row = ({ path, message, lost }) => h("li", { class: lost ? "bad" : "busy" }, h("span", {}, lost ? "Not converted: " : "", h("code", {}, path), ": ", withCode(message)));
        return card(before === text ? "Nothing was converted" : "The file is converted", notes.length > 0 && h("ul", { class: "diagnostics", tabindex: 0 }, notes.map(row)), before !== text && h("div", { class: "row" }, button("Undo", () => this.#write(draft.main, before))));
      }
      if (!CONVERTIBLE.test(text) || /^\s*x-pyswarm:/m.test(text)) return null;
      const onkeydown = (event) => event.key === "Enter" && (event.preventDefault(), this.#convert());
      const domain = h("label", { class: "name" }, h("span", {}, "Domain"), h("input", { value: this.#domains, placeholder: "app.example.com", autocomplete: "off", spellcheck: "false", onkeydown, oninput: (event) => (this.#domains = event.target.value) }));
      return card("Convert from Coolify or Traefik", h("div", { class: "row" }, /SERVICE_(URL|FQDN)_/.test(text) && domain, button("Convert", this.#convert)));
    }

    #variableFields() {
      if (!draft.fields.length || !draft.files.get(draft.main)) return null;
      // A text area keeps the line breaks of a pasted key or certificate.
      const onkeydown = (event) => {
        if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
        event.preventDefault();
        event.target.form.querySelector("button.show-plan").click();
      };
      const field = ({ name, required, hint }) =>
        h(
          "label",
          { class: "field", key: name },
          h("span", { class: "mono break" }, name),
          h("textarea", { class: "mono", rows: 1, value: draft.variables.get(name) ?? "", required, placeholder: required ? "Required" : "Optional", autocomplete: "off", autocapitalize: "off", spellcheck: "false", onkeydown, oninput: (event) => this.#setVariable(name, event.target.value) }),
          hint && h("small", { class: "muted break" }, hint),
        );
      return h(
        "section",
        { class: "card variables", key: "variables", "aria-label": "Variables" },
        h("h2", {}, "Variables"),
        h("p", { class: "muted" }, "The deploy stores these values with the stack, encrypted and exactly as written."),
        h("div", {}, draft.fields.map(field)),
      );
    }

    #setVariable(name, value) {
      if (value) draft.variables.set(name, value);
      else draft.variables.delete(name);
      draft.edited = true;
      this.#changed();
    }

    #openFile(name) {
      this.#open = name;
      this.update();
    }

    #removeFile(name) {
      draft.files.delete(name);
      draft.pool.delete(name);
      draft.edited = true;
      this.#open = draft.main;
      this.#changed();
    }

    #setStackName(name) {
      draft.stack = name;
      this.#changed();
    }

    #fileStatus(problems, warnings) {
      const { missing, services } = this.#checked;
      if (!draft.files.get(draft.main)) return null;
      const row = (each, kind) =>
        h(
          "li",
          { class: kind },
          each.line ? h("button", { type: "button", class: "link mono", onclick: () => this.#goto(each) }, `${each.file === draft.main ? "" : `${each.file}:`}${each.line}:${each.column}`) : null,
          h("span", {}, each.path && h("code", {}, each.path), each.path ? ": " : "", withCode(each.text)),
        );
      return h(
        "div",
        { class: "stack file-status", role: "status" },
        this.#checking && !problems.length ? h("p", {}, h("span", { class: "badge" }, "Checking …")) : problems.length ? h("p", {}, h("span", { class: "badge bad" }, problems.length === 1 ? "1 error" : `${problems.length} errors`)) : h("p", {}, h("span", { class: "badge good" }, "The file is valid"), ` ${services.length === 1 ? "1 service" : `${services.length} services`}`),
        (problems.length > 0 || warnings.length > 0) && h("ul", { class: "diagnostics" }, problems.map((each) => row(each, "bad")), warnings.map((each) => row(each, "busy"))),
        missing.length > 0 && h("p", {}, "Referenced files are missing: ", missing.map((name) => [h("button", { type: "button", class: "link", onclick: () => (this.#write(name, ""), this.#openFile(name)) }, `create ${name}`), " "]), "or drop them here."),
      );
    }

    #goto({ file, line, column }) {
      this.#openFile(file);
      requestAnimationFrame(() => requestAnimationFrame(() => this.querySelector("code-editor")?.goto(line, column)));
    }

    #planView() {
      const plan = this.#plan;
      if (!plan) return h("p", { class: "muted hint" }, "The plan appears here: what the deploy would create, update and remove, in order. Nothing changes until you confirm.");
      const changes = summary(plan);
      const newer = draft.base?.stack === plan.stack && plan.replaces?.number > draft.base.number && plan.replaces;
      return [
        h("h2", {}, changes ? `Changes: ${changes}` : `${plan.stack} is up to date`),
        newer && h("p", { class: "refused" }, h("a", { href: `${linkTo.history(plan.stack)}/${newer.number}` }, `Revision ${newer.number}`), ` (${newer.description}${newer.author && `, by ${newer.author}`}) was deployed after you opened these files. Deploying them overwrites its changes.`),
        plan.refused && h("p", { class: "refused" }, withCode(`This deploy would be rejected: ${plan.refused}`)),
        plan.notes.map((each) => h("p", { class: "plan-warning" }, withCode(each))),
        plan.entered_variables.length > 0 && h("p", {}, withCode(`Variables to store: ${plan.entered_variables.map((name) => `\`${name}\`${plan.replaced_variables.includes(name) ? " (replaces the stored value)" : ""}`).join(", ")}`)),
        revealButton(plan, plan.isRevealed, this.#loadPlan),
        waves(plan),
        h("div", { class: "row" }, h("button", { class: newer ? "button danger" : "button primary", disabled: this.#busy !== "" || plan.refused !== "", onclick: this.#deploy }, this.#busy === "deploy" ? "Deploying …" : newer ? `Overwrite revision ${newer.number}` : changes ? `Deploy ${plan.stack}` : "Deploy anyway")),
      ];
    }

    #progressView() {
      const { actions, warnings } = this.#done;
      const { services = [], waiting = 0, done, failed } = this.#progress ?? {};
      return [
        h("h2", {}, failed ? `${draft.stack} did not converge` : done ? `${draft.stack} is running` : this.#finished ? `${draft.stack} is deployed` : `Deploying ${draft.stack}`),
        done && !failed && addressList(cluster.get("stack", draft.stack)?.addresses),
        warnings.map((each) => h("p", { class: "plan-warning" }, withCode(each))),
        h(
          "ul",
          { class: "stack services" },
          services.map((each) =>
            h(
              "li",
              { key: each.name },
              h("p", { class: "row" }, h("a", { href: `/services/${encodeURIComponent(each.name)}` }, each.name), h("span", { class: "grow" }), h("span", { class: "muted" }, `${each.running}/${each.desired} ${each.verb}`)),
              h("progress", { max: Math.max(1, each.desired), value: each.desired ? each.running : 1, class: each.verdict, "aria-label": each.name }),
              each.reasons.map((reason) => h("p", { class: "muted small break" }, reason)),
            ),
          ),
        ),
        !done && !failed && waiting > 0 && services.every((each) => each.verdict === "stable") && h("p", { class: "muted" }, `All tasks are running. Verifying that they are stable for ${plural(waiting, "more second")}.`),
        failed && h("pre", { class: "failed" }, failed),
        (done ?? []).map((each) => h("p", { class: "muted" }, each)),
        h("details", {}, h("summary", {}, "Changes made"), h("pre", {}, actions.join("\n") || "No changes were needed.")),
        h("div", { class: "row" }, h("a", { class: "button", href: `/stacks/${encodeURIComponent(draft.stack)}` }, "Show stack"), h("a", { class: "button", href: linkTo.history(draft.stack) }, "Show history"), h("a", { class: "button", href: `/logs?of=${encodeURIComponent(draft.stack)}` }, "Show logs")),
      ];
    }
  },
);
