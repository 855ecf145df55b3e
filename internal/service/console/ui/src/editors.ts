// The pages for SQL, connectors and the data flow are bundled separately, and are loaded when the first is opened.

export { Connector, Connectors } from "./pages/connectors";
export { Flow } from "./pages/flow";
export { SQL } from "./pages/sql";
