//go:build !unix

package cleaner

// allocate returns size bytes of zeroed memory and a function that frees it.
func allocate(size int) (memory []byte, free func(), err error) {
	return make([]byte, size), func() {}, nil
}
