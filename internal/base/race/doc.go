// Package race lets tests know whether they run under the race detector. The detector allocates, slows code down and
// makes sync.Pool drop objects at random, so bounds on memory do not hold with it.
package race
