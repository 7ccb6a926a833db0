// The files and options in the Deploy view's editor. They are kept while the user visits other views.

import { composeFile, content, readDropped, wholeDirectories } from "./dropped.js";

// `deployed` is set if the files are those of a revision.
// `base` is the `{stack, number}` of the revision that was current when they were opened or last deployed, with the `changes` outside the files that they have.
// `variables` holds the entered values by name, and `fields` the `{name, required, hint}` that have an input field.
// `converted` is the `{before, text, notes}` of the last conversion, for which the user has entered `domains`.
// `pool` holds all dropped files, of which `files` has those that the Compose file needs.
/** @returns {Record<string, any>} */
const blank = () => ({ stack: "", resolve: true, main: "compose.yml", open: "compose.yml", files: new Map([["compose.yml", ""]]), pool: new Map(), directories: [], variables: new Map(), fields: [], prune: false, atomic: false, deployed: null, base: null, edited: false, domains: "", converted: null });
export const draft = blank();

addEventListener("beforeunload", (event) => draft.edited && event.preventDefault());

export const clearDraft = (stack) => Object.assign(draft, blank(), { stack });

/** Returns the draft as the body of a request. Later edits do not change it. */
export function upload() {
  const { stack, main, directories, prune, resolve, atomic } = draft;
  return { stack, main, directories, prune, resolve, atomic, files: Object.fromEntries(draft.files), variables: Object.fromEntries(draft.variables), origin: draft.deployed?.origin };
}

/** Returns the fields after a check. One that was filled in keeps its place, until valid files no longer use it. */
export function fieldsAfter({ problems, missing_variables: missing, entered_variables: entered }) {
  const known = new Map([...draft.fields, ...missing].map((field) => [field.name, field]));
  const isNeeded = (name) => missing.some((field) => field.name === name) || entered.includes(name) || (problems.length > 0 && draft.variables.has(name));
  for (const name of known.keys()) if (!isNeeded(name)) draft.variables.delete(name);
  return [...known.values()].filter(({ name }) => isNeeded(name));
}

/** Adds the dropped files whose names match, and returns whether there were new ones. */
export async function addFromPool(matches) {
  const names = [...draft.pool.keys()].filter((name) => matches(name) && !draft.files.has(name));
  for (const name of names) draft.files.set(name, await content(draft.pool.get(name)));
  return names.length > 0;
}

/** Adds dropped files. A dropped Compose file replaces the current one. */
export async function addDropped(transfer) {
  const found = await readDropped(transfer);
  for (const [name, file] of found) draft.pool.set(name, file);
  const main = composeFile(found);
  draft.edited = true;
  if (!main) {
    for (const [name, file] of found) draft.files.set(name, await content(file));
    return;
  }
  if (draft.deployed) Object.assign(draft, { files: new Map(), deployed: null });
  draft.directories = wholeDirectories(found);
  if (draft.directories.length) Object.assign(draft, { files: new Map(), pool: found });
  for (const name of [draft.main, ...found.keys()]) draft.files.delete(name); // the check reads those that it needs again
  draft.main = draft.open = main;
  draft.files.set(main, await content(found.get(main)));
  if (found.has(".env")) draft.files.set(".env", await content(found.get(".env")));
}
