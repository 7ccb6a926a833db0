// The changes that were made to a stack outside its files, such as scaling, and the lines that would add them.

import { fileDiffs } from "./changes.js";
import { h } from "./dom.js";
import { Poll } from "./poll.js";
import { may } from "./session.js";

export const pollOutsideFiles = (view, stack) => new Poll(view, `/api/stacks/${encodeURIComponent(stack)}/outside-files`, () => 3000);

/** Shows the changes of a stack. With a `service`, it shows them only if that one has any. */
export function outsideFilesCard(poll, stack, fromGit, service = "") {
  const { changes = [], files = [] } = poll.value;
  if (!changes.some((each) => !service || each.service === service)) return null;
  const line = ({ service: name, text, is_written: isWritten }) =>
    h("li", { class: "break" }, h("strong", {}, name.replace(`${stack}_`, "")), `: ${text}`, !isWritten && may("operator") && h("span", { class: "muted" }, " (not written into the files)"));
  const lines = fromGit ? ["To keep them, commit these lines:"] : [h("a", { href: `/deploy?stack=${encodeURIComponent(stack)}` }, "Edit"), " opens the files with these lines. Add them to any other copy that you deploy:"];
  // The lines around a change may hold values, so they are fetched only while the user has them open.
  const toggle = ({ target }) => {
    poll.path = `${poll.path.split("?")[0]}?reveal=${target.open}`;
    poll.refresh();
  };
  return h(
    "section",
    { class: "card stack", key: "outside", "aria-label": "Changes outside the files" },
    h("h2", {}, "Changes outside the files"),
    h("ul", {}, changes.map(line)),
    h("p", { class: "muted" }, `${fromGit ? "A commit" : "A deploy of files"} without them undoes them. Saving a variable does not.`),
    files.length > 0 && h("details", { ontoggle: toggle }, h("summary", {}, "Lines for the Compose file"), h("p", { class: "above" }, lines), fileDiffs(files)),
  );
}
