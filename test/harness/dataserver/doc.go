// Package dataserver runs the real servers that the tests of connectors use, such as PostgreSQL and Mosquitto, and a
// proxy that cuts or delays their connections. Every server listens on a free loopback port and stops when its test
// ends.
//
// The variable CONNECT_SERVERS names a directory with one installation prefix for each server, such as postgresql/bin.
// 'make connect-test' creates that directory.
package dataserver
