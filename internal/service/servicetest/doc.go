// Package servicetest runs brokers with HTTP services for the tests of those services.
package servicetest
