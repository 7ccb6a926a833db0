// The resource charts of a service or node, with a selector for their time range.

import { chart, pastChart } from "./chart.js";
import { h } from "./dom.js";
import { changed, read } from "./store.js";

const RANGES = { 1: "Last hour", 6: "Last 6 hours", 24: "Last 24 hours", 168: "Last 7 days", 720: "Last 30 days" };

let selectedHours = 1;

/** Returns a selector of the time range, in hours. */
export function rangeSelector(hours, onChange) {
  const options = Object.entries(RANGES).map(([value, text]) => h("option", { value }, text));
  const onchange = (event) => onChange(Number(event.target.value));
  return h("label", {}, h("select", { "aria-label": "Time range", value: String(hours), onchange }, options));
}

/** Returns a card's heading and charts. `series` lists `{name, label, limit, show}`; `idle` is shown without `used`. */
export function usageCharts(title, id, used, series, idle) {
  const selector = rangeSelector(selectedHours, (hours) => {
    selectedHours = hours;
    changed();
  });
  const heading = h("div", { class: "row" }, h("h2", { class: "grow" }, title), selector);
  if (selectedHours === 1) {
    if (!used) return [heading, h("p", { class: "muted" }, idle)];
    return [heading, ...series.map(({ name, label, limit, show }) => chart(label, used.hour[name], used[name], limit, show))];
  }
  const { value, error } = read(`/api/usage/${id}?hours=${selectedHours}`);
  const periods = value?.periods ?? [];
  if (error || !periods.length) return [heading, h("p", { class: "muted" }, error || (value ? "Nothing was recorded in this time." : "Loading …"))];
  return [heading, ...series.map((one) => pastChart(one, periods, selectedHours))];
}
