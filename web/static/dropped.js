// Reads dropped or chosen files, including whole folders.

const MAX_FILES = 2_000;
const IGNORED = new Set([".git", "node_modules", ".venv", "__pycache__"]);

/** Returns the files of a drop or an `<input type="file">`, by their path relative to the Compose file. */
export async function readDropped(transfer) {
  const found = new Map();
  const entries = [...(transfer.items ?? [])].map((item) => item.webkitGetAsEntry?.()).filter(Boolean);
  if (!entries.length) for (const file of transfer.files) found.set(file.webkitRelativePath.split("/").slice(1).join("/") || file.name, file);
  const folder = entries.length === 1 && entries[0].isDirectory ? `${entries[0].fullPath}/` : "/";
  for (const entry of entries) await walk(entry, folder, found);
  return found;
}

async function walk(entry, folder, found) {
  if (found.size >= MAX_FILES || IGNORED.has(entry.name)) return;
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) => entry.file(resolve, reject));
    found.set(entry.fullPath.slice(folder.length), file);
    return;
  }
  const reader = entry.createReader();
  for (;;) {
    const batch = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!batch.length) return;
    for (const each of batch) await walk(each, folder, found);
  }
}

/** Returns the directories beside the Compose file that were dropped with all their files. */
export function wholeDirectories(files) {
  if (files.size >= MAX_FILES) return [];
  return [...new Set([...files.keys()].filter((name) => name.includes("/")).map((name) => name.split("/")[0]))];
}

/** Returns the name of the Compose file among these; "" if there is none. */
export function composeFile(names) {
  const inFolder = [...names.keys()].filter((name) => !name.includes("/"));
  return (
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"].find((name) => names.has(name)) ??
    inFolder.find((name) => /compose.*\.ya?ml$/i.test(name)) ??
    inFolder.find((name) => /\.ya?ml$/i.test(name)) ??
    ""
  );
}

/** Returns a file's content for the server: text, or base64 for a binary file. */
export async function content(file) {
  const data = new Uint8Array(await file.arrayBuffer());
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    let text = "";
    for (let at = 0; at < data.length; at += 32_768) text += String.fromCharCode(...data.subarray(at, at + 32_768));
    return { base64: btoa(text) };
  }
}
