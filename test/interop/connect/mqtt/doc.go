// Package mqtt measures the MQTT endpoint of a real node under the load of many devices.
//
//	go test -tags e2e -v ./test/interop/connect/mqtt -binary $PWD/bin/moldau -devices 10000 -duration 1m
//
// The test and the node each need a limit on open files above the number of devices.
package mqtt
