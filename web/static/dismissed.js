// The problems that the user has dismissed from the overview. They are stored in the browser, per cluster and user.
// Only a problem with a `fingerprint` can be dismissed; see web/views/dismissal.py.

import { cluster } from "./cluster.js";
import { session } from "./session.js";
import { changed } from "./store.js";

// Seconds after which a dismissal expires if the problem's start time is unknown. Such a problem may have been resolved
// and have recurred while the web UI was closed.
const MAX_AGE = 7 * 86400;

const storageKey = () => `dismissed/${session.cluster.id}/${session.user?.name}`;
const refOf = ({ kind, id }) => `${kind}/${id}`;

/** Returns the dismissals as `{"kind/id": {causes, at}}`. They are read each time, because other tabs change them too. */
function load() {
  try {
    return Object.fromEntries(Object.entries(JSON.parse(localStorage.getItem(storageKey()))).filter(([, each]) => each?.causes));
  } catch {
    return {};
  }
}

function save(dismissals) {
  localStorage.setItem(storageKey(), JSON.stringify(dismissals));
  changed();
}

/** Returns whether a dismissal still applies: the problem is the same occurrence, and is no worse. */
function applies(dismissal, fingerprint) {
  if (!dismissal || !fingerprint) return false;
  const sameOccurrence = fingerprint.since ? fingerprint.since <= dismissal.at : cluster.now() - dismissal.at < MAX_AGE;
  return sameOccurrence && Object.entries(fingerprint.causes).every(([cause, count]) => count <= (dismissal.causes[cause] ?? 0));
}

/** Returns those of the problems that are dismissed. */
export function dismissedAmong(problems) {
  const dismissals = load();
  return problems.filter((problem) => applies(dismissals[refOf(problem)], problem.fingerprint));
}

export function dismiss(problem) {
  const { causes, since } = problem.fingerprint;
  save({ ...load(), [refOf(problem)]: { causes, at: Math.max(cluster.now(), since) } }); // `since` is by another clock
}

export function restore(problem) {
  const dismissals = load();
  delete dismissals[refOf(problem)];
  save(dismissals);
}

/** Removes the dismissals of these kinds that no longer apply, and the causes that were resolved. `currentProblems()` returns all problems of these kinds. */
export function pruneDismissals(kinds, currentProblems) {
  if (!session.user || !cluster.live) return;
  const dismissals = load();
  const refs = Object.keys(dismissals).filter((ref) => kinds.includes(ref.split("/")[0]));
  if (refs.length === 0) return;
  const before = JSON.stringify(dismissals);
  const fingerprints = new Map(currentProblems().map((problem) => [refOf(problem), problem.fingerprint]));
  for (const ref of refs) {
    if (applies(dismissals[ref], fingerprints.get(ref))) dismissals[ref].causes = fingerprints.get(ref).causes;
    else delete dismissals[ref];
  }
  if (JSON.stringify(dismissals) !== before) save(dismissals);
}

addEventListener("storage", (event) => event.key === storageKey() && changed());
