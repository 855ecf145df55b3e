// Package testport reserves loopback TCP ports for tests that must know an address before its server starts, or that
// restart a server on the same address.
package testport
