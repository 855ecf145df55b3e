// Package hostile generates malicious requests and checks that they do not harm other clients. Run it with "make
// hostile DURATION=5m".
//
// [Frames] generates requests of every API and version, fills them with edge-case values, and corrupts some of them.
// The tests attack the binary at full speed from a separate process. Besides those requests, the attacks use:
//
//   - lengths and counts that announce gigabytes,
//   - batches of every codec that decompress to hundreds of MiB,
//   - clients that never read, write one byte per second, or stop in the middle of a request,
//   - thousands of connections.
//
// During the attack, the tests measure a well-behaved client, whose latency must stay low. The broker must keep
// running, stay within the memory that its configuration allows, limit its logging, and leak no goroutines.
//
// Tests in other packages also use Frames.
package hostile
