// Package arch holds the tests that enforce the project's structure and conventions.
//
// They cover the import rules between subsystems, package comments, file names, disk access through vfs, the style of
// log messages and JSON fields, unused configuration keys, the cost of the test binaries, and links in the
// documentation. The tests read the source files directly, so the test cache notices every change.
package arch
