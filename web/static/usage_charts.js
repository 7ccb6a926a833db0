// The resource charts of a service or node, with a selector for their time range.

import { fetchJson } from "./api.js";
import { chart, pastChart } from "./chart.js";
import { cluster } from "./cluster.js";
import { h } from "./dom.js";

const RANGES = { 1: "Last hour", 6: "Last 6 hours", 24: "Last 24 hours", 168: "Last 7 days", 720: "Last 30 days" };
const REFRESH = 60_000; // milliseconds

let selectedHours = 1;
let latest = { path: "", time: 0, periods: [], note: "" };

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
    cluster.changed("usage");
  });
  const heading = h("div", { class: "row" }, h("h2", { class: "grow" }, title), selector);
  if (selectedHours === 1) {
    if (!used) return [heading, h("p", { class: "muted" }, idle)];
    return [heading, ...series.map(({ name, label, limit, show }) => chart(label, used.hour[name], used[name], limit, show))];
  }
  const { periods, note } = pastUsage(id);
  if (!periods.length) return [heading, h("p", { class: "muted" }, note)];
  return [heading, ...series.map((one) => pastChart(one, periods, selectedHours))];
}

/** Returns the stored usage as far as it is loaded, and fetches it if it is missing or old. */
function pastUsage(id) {
  const path = `/api/usage/${id}?hours=${selectedHours}`;
  if (latest.path !== path) latest = { path, time: 0, periods: [], note: "Loading …" };
  const request = latest;
  if (Date.now() - request.time > REFRESH) {
    request.time = Date.now();
    fetchJson("GET", path)
      .then(({ periods }) => Object.assign(request, { periods, note: "Nothing was recorded in this time." }))
      .catch((error) => Object.assign(request, { note: error.message }))
      .finally(() => cluster.changed("usage"));
  }
  return request;
}
