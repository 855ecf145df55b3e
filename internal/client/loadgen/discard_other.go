//go:build !linux

package loadgen

// fetchBuffer is the read buffer size of a consumer, in bytes.
const fetchBuffer = 256 << 10

// discard skips n bytes of a response.
func (c *Conn) discard(n int) error {
	_, err := c.r.Discard(n)
	return err
}
