// The pages for SQL and connectors are bundled separately, and are loaded when the first of them is opened.

export { Connector, Connectors } from "./pages/connectors";
export { SQL } from "./pages/sql";
