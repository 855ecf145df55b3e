// The state of each view is stored in the URL fragment, so a reverse proxy needs no rules for the console's paths.

export type Query = Record<string, string | number | undefined>;

/** Returns the path and the query of the current view. */
export function route(): { path: string[]; query: Record<string, string | undefined> } {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  return { path: path ? path.split("/").map(decode) : [], query: Object.fromEntries(new URLSearchParams(query)) };
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    // A URL that was typed by hand may contain an invalid escape sequence.
    return part;
  }
}

/** Builds a relative URL from a path and a query. Empty query values are omitted. */
export function url(path: (string | number)[], query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== "") search.set(name, String(value));
  }
  return path.map(encodeURIComponent).join("/") + (search.size ? "?" + search : "");
}

/** Returns a link to the view with the given path and query. */
export const href = (path: (string | number)[], query?: Query) => "#/" + url(path, query);

/** Returns a link to the current view with the given query parameters replaced. */
export const hrefWith = (changes: Query) => href(route().path, { ...route().query, ...changes });

export const navigate = (link: string) => void (location.hash = link);
