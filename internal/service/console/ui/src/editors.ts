// The pages for SQL and connectors are bundled separately, and are loaded when the first of them is opened.

export { EditConnector, NewConnector } from "./pages/connector-editor";
export { Connector, Connectors } from "./pages/connectors";
export { Query } from "./pages/queries";
export { SQL } from "./pages/sql";
