// The pages for SQL, connectors and the data flow are bundled separately, and are loaded when the first is opened.

export { EditConnector, NewConnector } from "./pages/connector-editor";
export { Connector, Connectors } from "./pages/connectors";
export { Flow } from "./pages/flow";
export { Query } from "./pages/queries";
export { SQL } from "./pages/sql";
