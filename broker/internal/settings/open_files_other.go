//go:build !unix

package broker

// openFilesLimit knows of none.
func openFilesLimit() openFiles { return 0 }
