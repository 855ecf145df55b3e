//go:build !unix

package cleaner

// allocate gives zeros, and how to give them back.
func allocate(size int) (memory []byte, free func(), err error) {
	return make([]byte, size), func() {}, nil
}
