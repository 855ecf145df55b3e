//go:build !unix

package cleaner

// Allocate returns size bytes of zeroed memory and a function that frees it.
func Allocate(size int) (memory []byte, free func(), err error) {
	return make([]byte, size), func() {}, nil
}
