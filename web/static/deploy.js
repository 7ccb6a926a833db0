// The Deploy view: edit or drop a Compose file, see its errors, see the plan, and follow the deploy.

import { act, fetchJson } from "./api.js";
import { conversionCard } from "./conversion.js";
import { newerChanges, planPanel, progressPanel } from "./deploy-panels.js";
import { confirm } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { addDropped, addFromPool, clearDraft, draft, fieldsAfter, upload } from "./draft.js";
import "./editor.js";
import { notifyError } from "./notices.js";
import { linkTo, plural } from "./parts.js";
import { go } from "./router.js";
import { mayOperate } from "./session.js";
import { request } from "./transport.js";
import { View } from "./view.js";

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    deploy:
      replicas: 2
`;

const DISCARDED = "The changes in the editor that were not deployed are discarded.";
const UNCHECKED = { problems: [], warnings: [], missing: [], services: [] };

customElements.define(
  "view-deploy",
  class extends View {
    #edits = 0; // counts the changes of the draft, so that an answer about an earlier one is dropped
    #checked = UNCHECKED;
    #timer = 0;
    #checking = false; // the server has not checked the current text yet
    #plan = null; // with the `body` for which it was made
    #busy = "";
    #release = null;
    #note = ""; // why the stack's deployed files are not shown

    opened() {
      const stack = this.route.query.get("stack");
      if (stack) this.#edit(stack, this.route.query.get("revision") ?? "");
      else if (!draft.edited) this.#clear();
      this.#changed();
    }

    routeChanged(route) {
      super.routeChanged(route);
      this.opened();
    }

    #clear(stack = "") {
      clearDraft(stack);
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
        Object.assign(draft, { main, open: main, files: new Map([[main, ""], ...Object.entries(files)]), deployed, base: { stack, number: deployed.current, changes: deployed.changes }, resolve: false });
      } catch (error) {
        this.#note = error.message;
      }
      this.#changed();
    }

    #reopen = async () => {
      if (draft.edited && !(await confirm(`Open the files of ${draft.stack}?`, { text: DISCARDED, yes: "Open" }))) return;
      draft.edited = false;
      go(`/deploy?stack=${encodeURIComponent(draft.stack)}`, { replace: true });
    };

    closed() {
      clearTimeout(this.#timer);
    }

    // ------------------------------------------------------------------------------ the files

    #write(name, text) {
      draft.files.set(name, text);
      draft.edited = true;
      this.#changed();
    }

    /** Discards the plan, and checks the file once the user pauses typing. */
    #changed() {
      this.#plan = this.#release = null;
      this.#checking = true;
      this.#edits++;
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.#check(), 250);
      this.update();
    }

    async #check() {
      const edits = this.#edits;
      let checked = UNCHECKED;
      try {
        if (draft.files.get(draft.main)) {
          checked = await request("POST", "/api/compose/check", upload());
          if (edits !== this.#edits) return;
          draft.fields = fieldsAfter(checked);
          const isNeeded = (name) => checked.missing.includes(name) || checked.binds.some((path) => path === "." || `${name}/`.startsWith(`${path}/`));
          if (await addFromPool(isNeeded)) return this.#check();
        }
      } catch (error) {
        checked = { ...UNCHECKED, problems: [{ line: 0, text: error.message }] };
      }
      if (edits !== this.#edits) return;
      [this.#checked, this.#checking] = [checked, false];
      this.update();
    }

    async #addFiles(transfer) {
      await addDropped(transfer).catch((error) => notifyError(`The file cannot be read: ${error.message}`));
      this.#changed();
    }

    // ------------------------------------------------------------------------------ the deploy

    /** Returns the response, or null on error, and whether the draft is still the same. */
    async #post(operation, path, body) {
      const edits = this.#edits;
      this.#busy = operation;
      this.draw();
      const response = await act("POST", path, body);
      this.#busy = "";
      this.update();
      return [response, edits === this.#edits];
    }

    #showPlan = async (event) => {
      event.preventDefault();
      this.#release = null;
      await this.#loadPlan(false);
      if (this.#plan) requestAnimationFrame(() => this.querySelector(".plan")?.scrollIntoView({ block: "nearest" }));
    };

    #loadPlan = async (isRevealed) => {
      const body = upload();
      const [plan, isCurrent] = await this.#post("plan", `/api/compose/plan?reveal=${isRevealed}`, body);
      this.#plan = plan && isCurrent ? { ...plan, body, isRevealed } : null;
    };

    #deploy = async () => {
      if (this.#busy || !this.#plan) return;
      const { body, start } = this.#plan;
      const [release, isCurrent] = await this.#post("deploy", "/api/compose/deploy", { ...body, start });
      this.#plan = null;
      if (!release) return;
      draft.base = { stack: body.stack, number: release.revision };
      if (isCurrent) Object.assign(draft, { edited: false, variables: new Map(), fields: [] }); // the values are stored now
      if (release.supervised) go(linkTo.history(body.stack));
      else this.#release = { ...release, stack: body.stack };
    };

    // ------------------------------------------------------------------------------ rendering

    render() {
      const { problems, warnings } = this.#checked;
      const text = draft.files.get(draft.open) ?? "";
      const isText = typeof text === "string";
      const inOpenFile = (each) => each.line && each.file === draft.open;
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
                  { key: name, class: name === draft.open ? "tab open" : "tab" },
                  h("button", { type: "button", "aria-pressed": String(name === draft.open), onclick: () => this.#openFile(name) }, name),
                  name !== draft.main && h("button", { type: "button", class: "close", "aria-label": `Remove ${name}`, onclick: () => this.#removeFile(name) }, "×"),
                ),
              ),
            ),
            isText
              ? h("code-editor", { own: true, data: { text, problems: problems.filter(inOpenFile), name: draft.open }, ontyped: (event) => this.#write(draft.open, event.detail) })
              : h("p", { class: "muted binary" }, "This is a binary file."),
            isText && !text && h("p", { class: "muted empty" }, "Drop a Compose file or its folder here, write one, or ", h("button", { type: "button", class: "link", onclick: () => this.#write(draft.open, EXAMPLE) }, "start from an example"), "."),
          ),
          conversionCard((converted) => this.#write(draft.main, converted)),
          this.#fileStatus(problems, warnings),
          this.#variableFields(),
          h(
            "div",
            { class: "row" },
            h("label", { class: "name" }, h("span", {}, "Stack"), h("input", { name: "stack", value: draft.stack, required: true, pattern: "[^'\\x22\\s]+", placeholder: "shop", autocomplete: "off", spellcheck: "false", oninput: (event) => this.#setStackName(event.target.value) })),
            h("span", { class: "grow" }),
            draft.stack && !mayOperate(draft.stack) ? h("p", { class: "muted", key: "role" }, `Your role does not cover ${draft.stack}.`) : h("button", { class: this.#plan ? "button show-plan" : "button show-plan primary", disabled: !text || problems.length > 0 || this.#checking || this.#busy !== "" }, this.#busy === "plan" ? "Planning …" : "Show plan"),
          ),
          this.#choice("prune", "Remove services that are no longer in the file (prune)"),
          this.#choice("resolve", "Resolve image tags to their latest digests"),
          this.#choice("atomic", "Roll the release back if it fails (atomic)"),
        ),
        h("section", { class: "stack plan", "aria-live": "polite" }, this.#release ? progressPanel(this.#release) : [!this.#plan && newerChanges(this.#reopen), planPanel(this.#plan, this.#busy, this.#loadPlan, this.#deploy)]),
      );
    }

    get #description() {
      if (!draft.deployed) return draft.edited ? "" : this.#note;
      if (draft.deployed.secrets.includes(draft.open)) return "The value of a secret is never shown. Leave this placeholder to keep it, or replace it with a new value.";
      const variables = Object.keys(draft.deployed.origin.variables);
      const { revision, current, edited } = draft.deployed;
      const origin = draft.edited ? "This is your draft, which is not deployed" : draft.base.number !== current ? `You deployed these files as revision ${draft.base.number}` : `These are the files of revision ${revision}${edited ? ", with the changes that were made outside them" : ""}`;
      return `${origin}.${variables.length ? ` It also keeps the variables ${variables.map((name) => `\`${name}\``).join(", ")}.` : ""}`;
    }

    #choice(name, text) {
      return h("label", { class: "choice" }, h("input", { type: "checkbox", checked: draft[name], onchange: (event) => ((draft[name] = event.target.checked), this.#changed()) }), h("span", {}, text));
    }

    #variableFields() {
      if (!draft.fields.length || !draft.files.get(draft.main)) return null;
      // A text area keeps the line breaks of a pasted key or certificate.
      const onkeydown = (event) => {
        if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
        event.preventDefault();
        event.target.form.querySelector("button.show-plan")?.click();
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
      draft.open = name;
      this.update();
    }

    #removeFile(name) {
      draft.files.delete(name);
      draft.pool.delete(name);
      draft.edited = true;
      draft.open = draft.main;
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
        this.#checking && !problems.length ? h("p", {}, h("span", { class: "badge" }, "Checking …")) : problems.length ? h("p", {}, h("span", { class: "badge bad" }, plural(problems.length, "error"))) : h("p", {}, h("span", { class: "badge good" }, "The file is valid"), ` ${plural(services.length, "service")}`),
        (problems.length > 0 || warnings.length > 0) && h("ul", { class: "diagnostics" }, problems.map((each) => row(each, "bad")), warnings.map((each) => row(each, "busy"))),
        missing.length > 0 && h("p", {}, "Referenced files are missing: ", missing.map((name) => [h("button", { type: "button", class: "link", onclick: () => (this.#write(name, ""), this.#openFile(name)) }, `create ${name}`), " "]), "or drop them here."),
      );
    }

    #goto({ file, line, column }) {
      this.#openFile(file);
      requestAnimationFrame(() => requestAnimationFrame(() => this.querySelector("code-editor")?.goto(line, column)));
    }
  },
);
