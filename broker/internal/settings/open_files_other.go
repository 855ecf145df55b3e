//go:build !unix

package settings

// ProcessFileLimit returns 0, because this operating system has no known limit of open files.
func ProcessFileLimit() FileLimit { return 0 }
