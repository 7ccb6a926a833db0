// Checks the first hit of the manual's search for a newcomer's questions, with the built site's own worker and index.
// `make static` runs it, after `make site`.
import assert from "node:assert/strict";
import fs from "node:fs";
import { test } from "node:test";
import vm from "node:vm";

const SITE = "build/site";
const [SETUP, QUERY] = [0, 2]; // the worker's message types
// Every heading of "How do I" is a query too.
const QUERIES_BY_HIT = {
  "how-do-i/#get-a-shell-bash-in-a-container": ["get a shell", "shell", "bash", "ssh into container"],
  "how-do-i/#see-or-view-logs": ["see logs", "view logs"],
  "how-do-i/#connect-psql-to-the-database-from-my-laptop": ["psql", "connect to database from laptop"],
  "how-do-i/#change-a-database-password": ["change a password", "rotate password"],
  "how-do-i/#download-a-file-out-of-a-volume": ["get a file out of a volume", "download a file"],
  "how-do-i/#add-a-custom-domain-with-ssl": ["add a domain", "custom domain", "ssl"],
  "how-do-i/#roll-back-a-deploy-undo-rollback": ["roll back", "rollback", "undo a deploy"],
  "how-do-i/#set-an-environment-variable": ["env vars"],
  "how-do-i/#move-to-a-bigger-server": ["migrate to a new server"],
  "how-do-i/#reboot-the-servers-for-updates": ["reboot for updates"],
  // The page must not hide the answers that it lacks.
  "guides/git/": ["deploy from git"],
  "guides/https/": ["https"],
  "guides/secrets/": ["secrets"],
  "guides/staging/": ["staging"],
  "guides/upgrades/": ["how do I upgrade"],
  "guides/troubleshooting/#a-disk-is-full": ["my disk is full"],
  "reference/compose-file/": ["compose file"],
};

/** Starts the search worker, and returns a function that sends it a message and resolves to the reply. */
function startWorker() {
  const directory = `${SITE}/assets/javascripts/workers`;
  const script = fs.readdirSync(directory).find((name) => /^search.*\.js$/.test(name));
  let listener;
  globalThis.self = globalThis;
  globalThis.addEventListener = (_type, callback) => {
    listener = callback;
  };
  vm.runInThisContext(fs.readFileSync(`${directory}/${script}`, "utf8"));
  return (type, data) =>
    new Promise((resolve) => {
      globalThis.postMessage = resolve;
      listener({ data: { type, data } });
    });
}

const index = JSON.parse(fs.readFileSync(`${SITE}/search/search_index.json`, "utf8"));
const send = startWorker();
await send(SETUP, { ...index, options: {} });

const headings = index.docs
  .filter(({ location }) => location.startsWith("how-do-i/#"))
  .map(({ location, title }) => [location, [title, `How do I ${title.toLowerCase()}?`]]);
for (const [location, queries] of [...headings, ...Object.entries(QUERIES_BY_HIT)]) {
  test(`${queries.join("; ")} -> ${location}`, async () => {
    for (const query of queries) {
      const hit = (await send(QUERY, query)).data.items[0]?.[0].location;
      assert.equal(hit, location, `"${query}" finds ${hit} first`);
    }
  });
}
