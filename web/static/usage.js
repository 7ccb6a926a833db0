// The resource usage of machines, services and tasks.

import { follow } from "./store.js";

const HOUR = 60; // minutes
const SERIES = ["cpu", "memory", "disk"];

/**
 * Returns `{cpu, memory, disk, disk_size, hour}` in cores and bytes, or undefined. The kinds are "service", "task" and
 * "machine" (a whole node). `detail` is the `{service}` or `{node}` whose page is shown: only a service there has its tasks'
 * usage, and only that one has an `hour`, with a value per minute of each series.
 */
export function usageOf(kind, id, detail = {}) {
  const { service = "", node = "" } = detail;
  const query = new URLSearchParams(Object.entries({ service, hour: service || node }).filter(([, value]) => value));
  const { value, error } = follow(`/api/usage?${query}`, addSample);
  return error ? undefined : value?.[kind]?.[id];
}

function addSample(known, sample) {
  const isNextMinute = Boolean(known) && Date.now() - known.minute >= 60000;
  const ofKind = (kind) => Object.fromEntries(Object.entries(sample[kind]).map(([id, now]) => [id, withHour(now, known?.[kind][id], isNextMinute)]));
  return { ...Object.fromEntries(Object.keys(sample).map((kind) => [kind, ofKind(kind)])), minute: known && !isNextMinute ? known.minute : Date.now() };
}

function withHour(now, previous, isNextMinute) {
  const past = (name) => (now.hour ?? previous?.hour)?.[name] ?? [];
  return { ...now, hour: Object.fromEntries(SERIES.map((name) => [name, isNextMinute ? [...past(name), now[name] ?? 0].slice(-HOUR) : past(name)])) };
}
