// Package nodehooks lets the packages of this module configure and inspect a node in ways that the public API of
// package broker does not offer. A caller adds Hooks to a broker.Config by calling With.
package nodehooks
