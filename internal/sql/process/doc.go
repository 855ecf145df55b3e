// Package process runs the SQL engine of a node in a child process. Engine implements api.Engine in the node by calling
// the child, and Main implements api.Host in the child by calling the node. All calls share one socket.
//
// Invariants:
//
//   - No child exists until the first statement or Engine.Wake.
//   - A client that does not read its rows blocks only its own query, and holds a bounded amount of the node's memory.
//   - No step of the node depends on the child's cooperation. A child that hangs or uses too much memory is killed.
//   - The child exits as soon as the socket closes, so it never outlives the node.
package process
