// A chart of samples over time. It scales with its card, because positions are percentages.

import { h, svg } from "../lib/dom.js";
import { span } from "../lib/format.js";
import { GAP_MS } from "../lib/samples.js";
import { redraw } from "../lib/signals.js";
import { card } from "./blocks.js";

/**
 * @typedef {import("../lib/samples.js").Sample} Sample
 * @typedef {{measure: import("../lib/samples.js").Measure, label: string, color: string}} Series
 */

const WINDOWS_MS = [60_000, 120_000, 300_000, 600_000];

/**
 * The pointer's position, from 0 to 1. All charts show the sample there.
 * @type {number | undefined}
 */
let pointer;

/**
 * @param {object} chart
 * @param {string} chart.title
 * @param {string} chart.scope The unit, and whether the chart is of the cluster or the node.
 * @param {Sample[]} chart.samples At least one.
 * @param {Series[]} chart.series
 * @param {(value: number) => string} chart.format
 */
export function lineChart({ title, scope, samples, series, format }) {
  const end = samples[samples.length - 1].at;
  const windowMs = WINDOWS_MS.find((ms) => ms >= end - samples[0].at) ?? Math.max(...WINDOWS_MS);
  const values = series.flatMap(({ measure }) => samples.flatMap((sample) => sample[measure] ?? []));
  const top = ceiling(Math.max(0, ...values));
  const x = (/** @type {Sample} */ { at }) => 100 - ((end - at) / windowMs) * 100;
  const distance = (/** @type {Sample} */ sample) => Math.abs(x(sample) - (pointer ?? 1) * 100);
  const shown = samples.reduce((best, sample) => (distance(sample) < distance(best) ? sample : best));

  const lines = series.map(({ measure, color }) => svg(`g.${color}`, {}, runsOf(samples, measure).map((run) => {
    const y = (/** @type {Sample} */ sample) => 100 - (Number(sample[measure]) / top) * 100;
    const points = run.map((sample) => `${x(sample).toFixed(2)} ${y(sample).toFixed(2)}`).join("L");
    return [
      svg("path.area", { d: `M${x(run[0])} 100L${points}V100z` }),
      svg(run.length > 1 ? "path.line" : "path.line.point", { d: `M${points}h0` }),
    ];
  })));
  const legend = series.map(({ measure, label, color }) => {
    const value = shown[measure];
    return h(`li.${color}`, {}, label, h("strong", {}, value === null ? "–" : format(value)));
  });
  const plot = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
    svg("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }),
    lines,
    pointer !== undefined && svg("path.cursor", { d: `M${x(shown)} 0V100` }));
  return card(title, h("div.chart", {},
    h("ul.legend", {}, legend),
    h("div.y-axis", { "aria-hidden": "true" }, [top, top / 2, 0].map((value) => h("span", {}, format(value)))),
    h("div.plot", { onpointermove: point, onpointerleave: point }, plot),
    h("div.x-axis", { "aria-hidden": "true" },
      [`${span(windowMs)} ago`, `${span(windowMs / 2)} ago`, "now"].map((text) => h("span", {}, text))),
  ), h("small", {}, shown.at < end ? `${span(end - shown.at)} ago` : scope));
}

/** @param {PointerEvent & {currentTarget: Element}} event */
function point({ type, clientX, currentTarget }) {
  const { left, width } = currentTarget.getBoundingClientRect();
  pointer = type === "pointerleave" ? undefined : (clientX - left) / width;
  redraw();
}

/**
 * Returns a round number that is at least `value`, and whose half is whole.
 * @param {number} value
 */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return power * ([2, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}

/**
 * Splits the samples at the gaps of a measure.
 * @param {Sample[]} samples
 * @param {Series["measure"]} measure
 */
function runsOf(samples, measure) {
  /** @type {Sample[][]} */
  const runs = [];
  samples.forEach((sample, index) => {
    if (sample[measure] === null) return;
    const before = samples[index - 1];
    if (!before || before[measure] === null || sample.at - before.at >= GAP_MS) runs.push([]);
    runs[runs.length - 1].push(sample);
  });
  return runs;
}
