// Parses `/metrics`, derives rates and mean latencies, and draws sparklines.

import { number } from "./dom.js";

const SVG = "http://www.w3.org/2000/svg";
const [WIDTH, HEIGHT] = [160, 36];

export const CHARTS = [
  { name: "Puts", unit: "/s", total: "etcd_mvcc_put_total" },
  { name: "Reads", unit: "/s", total: "etcd_mvcc_range_total" },
  { name: "Watch events", unit: "/s", total: "etcd_debugging_mvcc_events_total" },
  { name: "WAL fsync", unit: " ms", histogram: "etcd_disk_wal_fsync_duration_seconds" },
];

/** Parse the Prometheus text format into values by name, summed over labels. */
export function readMetrics(text) {
  const totals = new Map();
  for (const line of text.split("\n")) {
    const match = /^([a-zA-Z_:]+)(?:\{.*\})? (\S+)/.exec(line);
    if (match && !match[1].endsWith("_bucket")) totals.set(match[1], (totals.get(match[1]) ?? 0) + Number(match[2]));
  }
  return totals;
}

/** Return a chart's value between two scrapes: a rate per second, or a mean in milliseconds. */
export function between(chart, before, after, seconds) {
  const grown = (name) => Math.max(0, (after.get(name) ?? 0) - (before.get(name) ?? 0));
  if (chart.total) return grown(chart.total) / seconds;
  const count = grown(`${chart.histogram}_count`);
  return count ? (1000 * grown(`${chart.histogram}_sum`)) / count : 0;
}

export const shownValue = (value) => (value >= 10 ? number(Math.round(value)) : String(Number(value.toFixed(1))));

/** Draw a sparkline of the latest values. */
export function sparkline(values, length) {
  const svg = document.createElementNS(SVG, "svg");
  svg.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
  svg.setAttribute("aria-hidden", "true");
  const most = Math.max(...values, 1e-9);
  const x = (i) => WIDTH - ((values.length - 1 - i) * WIDTH) / (length - 1);
  const points = values.map((value, i) => `${x(i).toFixed(1)},${(HEIGHT - 2 - (value / most) * (HEIGHT - 6)).toFixed(1)}`);
  for (const [name, shape] of [["polygon", [`${x(0)},${HEIGHT}`, ...points, `${WIDTH},${HEIGHT}`]], ["polyline", points]]) {
    const element = document.createElementNS(SVG, name);
    element.setAttribute("points", shape.join(" "));
    svg.append(element);
  }
  return svg;
}
