// Line charts of resource usage, with a time axis and an optional limit.

import { h } from "./dom.js";

const WIDTH = 300;
const HEIGHT = 64;
const MINUTES = 60;
const TICKS = [60, 45, 30, 15]; // minutes ago

const clock = (minutesAgo) => new Date(Date.now() - minutesAgo * 60_000).toTimeString().slice(0, 5);

/** Formats a number of CPU cores. A small one keeps its first digit, so that it does not read as 0. */
export const showCores = (value) => `${value < 0.01 ? +value.toFixed(4) && +value.toPrecision(1) : +value.toFixed(2)}`;

/** Returns the top of a chart's scale: the limit, or a round number of cores or bytes above the highest value. */
function scaleTop(highest, limit) {
  if (limit >= highest && limit > 0) return limit;
  if (highest >= 1024) return 2 ** Math.ceil(Math.log2(highest));
  const power = 10 ** Math.floor(Math.log10(Math.max(highest, 0.01)));
  return [1, 2, 5, 10].map((step) => step * power).find((top) => top >= highest);
}

const scale = (top, show) => h("div", { class: "scale muted small", "aria-hidden": "true" }, [show(top), show(top / 2), "0"].map((text) => h("span", {}, text)));
const grid = () => h("path", { class: "grid", d: `M0 0H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}${TICKS.map((ago) => `M${WIDTH * (1 - ago / MINUTES)} 0V${HEIGHT}`).join("")}` });

/** `values` has one value per minute, the newest last. A `limit` of 0 is not drawn. `show` formats a value. */
export function chart(label, values, now, limit, show) {
  const all = [...values, now];
  const top = scaleTop(Math.max(...all), limit);
  const x = (i) => WIDTH - (all.length - 1 - i) * (WIDTH / MINUTES);
  const y = (value) => HEIGHT - (value / top) * HEIGHT;
  const line = all.map((value, i) => `${i ? "L" : "M"}${x(i).toFixed(1)} ${y(value).toFixed(1)}`).join("");
  return h(
    "figure",
    { class: "chart", "aria-label": `${label}: ${show(now)}${limit ? ` of ${show(limit)}` : ""}` },
    h("figcaption", { class: "row" }, h("span", { class: "muted grow" }, label), h("strong", {}, show(now)), limit ? h("span", { class: "muted" }, ` of ${show(limit)}`) : null),
    scale(top, show),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      h("path", { class: "area", d: `${line}L${WIDTH} ${HEIGHT}L${x(0).toFixed(1)} ${HEIGHT}z` }),
      grid(),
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
  const top = scaleTop(peakOf(highest), limit);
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
    scale(top, show),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      h("path", { class: "area", d: means.join("") }),
      grid(),
      h("path", { class: "line", d: peaks.join("") }),
      limit > 0 && h("path", { class: "limit", d: `M0 ${y(limit)}H${WIDTH}` }),
    ),
    h("div", { class: "axis muted small", "aria-hidden": "true" }, TICKS.map((ago) => h("span", {}, tick(ago))), h("span", {}, "now")),
  );
}
