import { useEffect, useRef, useState } from "preact/hooks";
import type uPlot from "uplot";
import { time } from "./format";

/** A time in milliseconds, and a value for each line. */
export type Point = number[];

export function Chart(p: { title: string; lines: string[]; points: Point[] }) {
  const figure = useRef<HTMLElement>(null);
  const [chart, setChart] = useState<uPlot>();
  const enough = p.points.length > 1;
  useEffect(() => {
    if (!enough) return;
    const into = figure.current!.querySelector<HTMLElement>(".plot")!;
    const legend = [...figure.current!.querySelectorAll(".legend")];
    const made = import("./plot").then(({ plot }) => plot(into, legend, (ms) => time(ms).slice(11, 19)));
    const resized = new ResizeObserver(() => made.then((c) => c.setSize({ width: into.clientWidth, height: into.clientHeight })));
    resized.observe(into);
    made.then(setChart);
    return () => (resized.disconnect(), void made.then((c) => c.destroy()));
  }, [enough]);
  const column = (i: number) => p.points.map((point) => point[i]);
  useEffect(() => chart?.setData([column(0), ...p.lines.map((_, i) => column(i + 1))]));
  return (
    <figure class="card" ref={figure}>
      <figcaption class="row">
        <strong class="grow">{p.title}</strong>
        {p.lines.map((name) => <span class="legend">{name}</span>)}
      </figcaption>
      <div class="plot" role="img" aria-label={`Chart: ${p.title}`} />
    </figure>
  );
}
