// Package console has a real browser use the console of the binary. The tests here set a cluster up;
// what the browser does is in internal/service/console/ui/test. They run only with -binary: `make console-test` and
// `make console-bench`.
package console
