// Line charts of resource usage, with a time axis and an optional limit.

import { h } from "./dom.js";

const WIDTH = 300;
const HEIGHT = 64;
const MINUTES = 60;
const TICKS = [60, 45, 30, 15]; // minutes ago

const clock = (minutesAgo) => new Date(Date.now() - minutesAgo * 60_000).toTimeString().slice(0, 5);

/** `values` has one value per minute, the newest last. A `limit` of 0 is not drawn. `show` formats a value. */
export function chart(label, values, now, limit, show) {
  const all = [...values, now];
  const highest = Math.max(...all, 1e-9);
  const top = limit ? Math.max(highest, limit) * 1.08 : highest * 1.25;
  const x = (i) => WIDTH - (all.length - 1 - i) * (WIDTH / MINUTES);
  const y = (value) => HEIGHT - (value / top) * HEIGHT;
  const line = all.map((value, i) => `${i ? "L" : "M"}${x(i).toFixed(1)} ${y(value).toFixed(1)}`).join("");
  return h(
    "figure",
    { class: "chart", "aria-label": `${label}: ${show(now)}${limit ? ` of ${show(limit)}` : ""}` },
    h("figcaption", { class: "row" }, h("span", { class: "muted grow" }, label), h("strong", {}, show(now)), limit ? h("span", { class: "muted" }, ` of ${show(limit)}`) : null),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      h("path", { class: "area", d: `${line}L${WIDTH} ${HEIGHT}L${x(0).toFixed(1)} ${HEIGHT}z` }),
      h("path", { class: "grid", d: TICKS.map((ago) => `M${WIDTH * (1 - ago / MINUTES)} 0V${HEIGHT}`).join("") }),
      h("path", { class: "line", d: `${line}h0` }),
      limit > 0 && h("path", { class: "limit", d: `M0 ${y(limit).toFixed(1)}H${WIDTH}` }),
    ),
    h("div", { class: "axis muted small", "aria-hidden": "true" }, TICKS.map((ago) => h("span", {}, clock(ago))), h("span", {}, "now")),
  );
}

/** Draws the means and peaks of stored `periods` over the last `hours`. Times without data stay empty. */
export function pastChart({ name, label, limit, show }, periods, hours) {
  const now = Date.now() / 1000;
  const peakOf = (period) => period[`${name}_peak`] ?? period[name];
  const highest = periods.reduce((best, period) => (peakOf(period) > peakOf(best) ? period : best));
  const top = Math.max(peakOf(highest), limit || 0, 1e-9) * 1.08;
  const x = (time) => Math.max(0, WIDTH * (1 - (now - time) / (hours * 3600))).toFixed(2);
  const y = (value) => (HEIGHT - (value / top) * HEIGHT).toFixed(1);
  const when = (time) => new Date(time * 1000).toLocaleString(undefined, { month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
  const tick = (ago) => (hours > 24 ? new Date(Date.now() - ago * hours * 60_000).toLocaleDateString(undefined, { month: "short", day: "numeric" }) : clock(ago * hours));
  const continues = (i) => i > 0 && periods[i].start - periods[i - 1].end < 60;
  const means = periods.map((period, i) => `M${x(continues(i) ? periods[i - 1].end : period.start)} ${HEIGHT}V${y(period[name])}H${x(period.end)}V${HEIGHT}z`);
  const peaks = periods.map((period, i) => `${continues(i) ? "L" : "M"}${x(period.start)} ${y(peakOf(period))}H${x(period.end)}`);
  return h(
    "figure",
    { class: "chart", "aria-label": `${label}: peak ${show(peakOf(highest))}`, title: "The line shows the peaks, and the area the means." },
    h("figcaption", { class: "row" }, h("span", { class: "muted grow" }, label), h("strong", {}, `peak ${show(peakOf(highest))}`), h("span", { class: "muted" }, when(highest.start))),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      h("path", { class: "area", d: means.join("") }),
      h("path", { class: "grid", d: TICKS.map((ago) => `M${WIDTH * (1 - ago / MINUTES)} 0V${HEIGHT}`).join("") }),
      h("path", { class: "line", d: peaks.join("") }),
      limit > 0 && h("path", { class: "limit", d: `M0 ${y(limit)}H${WIDTH}` }),
    ),
    h("div", { class: "axis muted small", "aria-hidden": "true" }, TICKS.map((ago) => h("span", {}, tick(ago))), h("span", {}, "now")),
  );
}
