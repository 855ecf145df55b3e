package cmdline

import "os"

// NewBallast allocates a heap ballast of size bytes. While the caller keeps the ballast alive, garbage collection runs
// less often in a program with a small heap. The bytes are never touched, so they use address space but no physical
// memory. NewBallast returns nil if GOGC or GOMEMLIMIT is set.
func NewBallast(size int) []byte {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	return make([]byte, size)
}
