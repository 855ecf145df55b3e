// The only user of uPlot: a bundle of its own, which is loaded with the first chart.

import uPlot from "uplot";

/** Draws lines into an element, in the colours that CSS gives the entries of their legend. */
export function plot(into: HTMLElement, legend: Element[], clock: (ms: number) => string): uPlot {
  const style = getComputedStyle(into);
  const axis = { stroke: () => style.color, font: `12px ${style.fontFamily}`, ticks: { show: false } };
  const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
  const options: uPlot.Options = {
    width: into.clientWidth,
    height: into.clientHeight,
    ms: 1,
    legend: { show: false },
    cursor: { show: false },
    scales: { x: { range: (_, from, to) => [Math.min(from, to - 60_000), to] }, y: { range: (_, __, most) => [0, 1.15 * most || 1] } },
    axes: [
      { ...axis, size: 28, space: 110, grid: { show: false }, values: (_, times) => times.map(clock) },
      { ...axis, grid: { stroke: () => style.borderColor, width: 1 }, values: (_, values) => values.map((v) => short.format(v)) },
    ],
    series: [{}, ...legend.map((entry, i) => ({ stroke: () => getComputedStyle(entry).color, width: 2, dash: i ? [6, 4] : [], points: { show: false } }))],
  };
  return new uPlot(options, [[], ...legend.map(() => [])], into);
}
