// The resource usage of machines, services and tasks. It is streamed only while a view shows it.

import { socket } from "./api.js";
import { cluster } from "./cluster.js";

const HOUR = 60; // minutes
const RETRY = 5000; // milliseconds
const SERIES = ["cpu", "memory", "disk"];

let known = {};

/** Returns `{cpu, memory, disk, disk_size, hour}` in cores and bytes, or undefined. `hour` has a value per minute of each series.
 * The kinds are "service", "task" and "machine" (a whole node). */
export function usageOf(kind, id) {
  return known[kind]?.[id];
}

/** Streams usage, including each task of the `services` and the last hour of the ids in `hours`. Returns a function that stops it. */
export function follow(services = [], hours = services) {
  let stream = null;
  let timer = 0;
  let minute = 0;
  const connect = () => {
    known = {};
    minute = Date.now();
    stream = socket(`/api/usage?${new URLSearchParams([...services.map((id) => ["service", id]), ...hours.map((id) => ["hour", id])])}`, {
      message(found) {
        const nextMinute = Date.now() - minute >= 60000;
        if (nextMinute) minute = Date.now();
        for (const [kind, byId] of Object.entries(found)) {
          known[kind] = Object.fromEntries(Object.entries(byId).map(([id, now]) => [id, withHour(now, usageOf(kind, id), nextMinute)]));
        }
        cluster.changed("usage");
      },
      closed: () => (timer = setTimeout(connect, RETRY)),
    });
  };
  connect();
  return () => {
    clearTimeout(timer);
    stream.close();
  };
}

function withHour(now, previous, nextMinute) {
  const past = (name) => (now.hour ?? previous?.hour)?.[name] ?? [];
  return { ...now, hour: Object.fromEntries(SERIES.map((name) => [name, nextMinute ? [...past(name), now[name] ?? 0].slice(-HOUR) : past(name)])) };
}
