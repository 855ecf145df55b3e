// Package dist tests the files that 'make dist' writes, as a user would install and run them. Run it with 'make
// dist-test', as root on Debian.
//
// The packages are installed in a new Debian system that boots with systemd. The image and compose.yaml run with
// Podman. Each test has its own namespaces, so it can use the default ports and installs nothing on this machine.
package dist
