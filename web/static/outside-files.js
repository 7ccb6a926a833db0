// The changes that were made to a stack outside its files, such as scaling, and the lines that would add them.

import { fileDiffs } from "./changes.js";
import { h } from "./dom.js";
import { mayOperate } from "./session.js";
import { changed, read } from "./store.js";

let revealed = ""; // the stack whose lines are open

export const outsideFiles = (stack) => read(`/api/stacks/${encodeURIComponent(stack)}/outside-files`).value ?? {};

export const describeChange = ({ service, text }) => `${service}: ${text}`;

/** Shows the changes of a stack. With a `service`, it shows them only if that one has any. */
export function outsideFilesCard(stack, service = "") {
  const { changes = [], files = [] } = (revealed === stack && read(`/api/stacks/${encodeURIComponent(stack)}/outside-files?reveal=true`).value) || outsideFiles(stack);
  const fromGit = read("/api/repositories").value?.some((each) => each.stack === stack);
  if (!changes.some((each) => !service || each.service === service)) return null;
  const line = ({ service: name, text, is_written: isWritten }) =>
    h("li", { class: "break" }, h("strong", {}, name.replace(`${stack}_`, "")), `: ${text}`, !isWritten && mayOperate(stack) && h("span", { class: "muted" }, " (not written into the files)"));
  const lines = fromGit || !mayOperate(stack) ? [`To keep them, ${fromGit ? "commit" : "add"} these lines:`] : [h("a", { href: `/deploy?stack=${encodeURIComponent(stack)}` }, "Edit"), " opens the files with these lines. Add them to any other copy that you deploy:"];
  // The lines around a change may hold values, so they are fetched only while the user has them open.
  const toggle = ({ target }) => {
    revealed = target.open ? stack : "";
    changed();
  };
  return h(
    "section",
    { class: "card stack", key: "outside", "aria-label": "Changes outside the files" },
    h("h2", {}, "Changes outside the files"),
    h("ul", {}, changes.map(line)),
    h("p", { class: "muted" }, `${fromGit ? "A commit" : "A deploy of files"} without them undoes them. Saving a variable does not.`),
    files.length > 0 && h("details", { open: revealed === stack, ontoggle: toggle }, h("summary", {}, "Lines for the Compose file"), h("p", { class: "above" }, lines), fileDiffs(files)),
  );
}
