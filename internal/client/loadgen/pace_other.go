//go:build !linux

package loadgen

import "time"

// pacer is a timer for sending requests on schedule. On systems other than Linux it uses time.Sleep.
type pacer struct{}

func newPacer() (*pacer, error) { return &pacer{}, nil }

// sleep waits for d.
func (p *pacer) sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

func (p *pacer) close() {}
