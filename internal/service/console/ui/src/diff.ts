export type Line = [change: " " | "-" | "+", text: string];

/**
 * Limits the size of the comparison table, in pairs of lines. Above the limit, all lines between the common prefix and
 * the common suffix are shown as removed and added.
 */
const maxPairs = 4_000_000;

/** Returns a line-by-line diff of two texts, based on their longest common subsequence. */
export function diff(before: string, after: string): Line[] {
  const [a, b] = [before, after].map((text) => (text ? text.split("\n") : []));
  const head: Line[] = [];
  const tail: Line[] = [];
  const same = (x?: string, y?: string) => x !== undefined && x.replace(/,$/, "") === y?.replace(/,$/, "");
  while (same(a[0], b[0])) {
    a.shift();
    head.push([" ", b.shift()!]);
  }
  while (same(a.at(-1), b.at(-1))) {
    a.pop();
    tail.push([" ", b.pop()!]);
  }

  const width = b.length + 1;
  const common = new Uint16Array(a.length * width <= maxPairs ? (a.length + 1) * width : 0);
  const at = (i: number, j: number) => common[i * width + j] ?? 0;
  for (let i = a.length - 1; i >= 0 && common.length; i--) {
    for (let j = b.length - 1; j >= 0; j--)
      common[i * width + j] = a[i] === b[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
  }
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (same(a[i], b[j])) {
      i++;
      head.push([" ", b[j++]]);
    } else if (j === b.length || (i < a.length && at(i + 1, j) >= at(i, j + 1))) {
      head.push(["-", a[i++]]);
    } else {
      head.push(["+", b[j++]]);
    }
  }
  return head.concat(tail.reverse());
}
