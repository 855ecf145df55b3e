// All that a view is stands in the URL, behind its #: so no proxy has to be told of a path.

export type Query = Record<string, string | number | undefined>;

/** Where the page is. */
export function route(): { path: string[]; query: Record<string, string | undefined> } {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  return { path: path ? path.split("/").map(decode) : [], query: Object.fromEntries(new URLSearchParams(query)) };
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // Typed by hand.
  }
}

/** A path and a query as a relative URL; empty values are left out. */
export function url(path: (string | number)[], query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== "") search.set(name, String(value));
  }
  return path.map(encodeURIComponent).join("/") + (search.size ? "?" + search : "");
}

/** A link to a view. */
export const href = (path: (string | number)[], query?: Query) => "#/" + url(path, query);

/** A link to this view, with some of its query changed. */
export const here = (changes: Query) => href(route().path, { ...route().query, ...changes });

export const go = (link: string) => void (location.hash = link);
