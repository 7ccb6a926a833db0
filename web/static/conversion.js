// Offers the conversion of `stack import` for the draft's Compose file, and afterwards shows its notes.

import { act } from "./api.js";
import { h, withCode } from "./dom.js";
import { addFromPool, draft, upload } from "./draft.js";

// Signs of a Coolify template or of Traefik's labels. The server decides what there is to convert.
const CONVERTIBLE = /VIRTUAL_HOST|captainVersion|caddy(_\d+)?\.\w*reverse_proxy|\[config[.\]]|^# slogan:|SERVICE_(URL|FQDN|PASSWORD|USER|BASE64)_|exclude_from_hc|is_directory|traefik\.(http|enable)/im;

const card = (title, ...children) => h("section", { class: "card stack", key: "conversion", "aria-label": "Conversion" }, h("h2", {}, title), children);
const button = (label, onclick) => h("button", { type: "button", class: "button", onclick }, label);
const noteRow = ({ path, message, lost }) => h("li", { class: lost ? "bad" : "busy" }, h("span", {}, lost ? "Not converted: " : "", h("code", {}, path), ": ", withCode(message)));

/** `write(text)` replaces the Compose file. */
export function conversionCard(write) {
  const text = draft.files.get(draft.main);
  if (draft.converted && draft.converted.text === text) {
    const { before, notes } = draft.converted;
    return card(before === text ? "Nothing was converted" : "The file is converted", notes.length > 0 && h("ul", { class: "diagnostics", tabindex: 0 }, notes.map(noteRow)), before !== text && h("div", { class: "row" }, button("Undo", () => write(before))));
  }
  if (!CONVERTIBLE.test(text) || /^\s*x-pyswarm:/m.test(text)) return null;
  const onkeydown = (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    convert(write);
  };
  const oninput = (event) => {
    draft.domains = event.target.value;
  };
  const domain = h("label", { class: "name" }, h("span", {}, "Domain"), h("input", { value: draft.domains, placeholder: "app.example.com", autocomplete: "off", spellcheck: "false", onkeydown, oninput }));
  return card("Convert from Coolify or Traefik", h("div", { class: "row" }, /SERVICE_(URL|FQDN)_/.test(text) && domain, button("Convert", () => convert(write))));
}

async function convert(write) {
  const before = draft.files.get(draft.main);
  // Traefik's own configuration may be in the dropped folder, also if errors kept the check from asking for it.
  await addFromPool((name) => /traefik\.(ya?ml|toml)$/.test(name));
  const converted = await act("POST", "/api/compose/import", { ...upload(), domains: draft.domains.split(/[\s,]+/).filter(Boolean) }, "");
  if (!converted || draft.files.get(draft.main) !== before) return;
  draft.converted = { before, ...converted };
  write(converted.text);
}
