// Package supervisor runs the background tasks of a node and stops its components in the reverse order of their start.
//
// The first task that fails marks the whole node as failed. The supervisor does not restart tasks.
package supervisor
