package cmdline

import (
	"fmt"
	"sync"
	"time"
)

// redrawInterval is the minimum time between progress updates. The first update is delayed by the same time, so that
// short operations show no progress line.
const redrawInterval = 200 * time.Millisecond

// Progress shows the progress of a long operation on one line of standard error, if that is a terminal. It is safe for
// concurrent use.
type Progress struct {
	env  *Env
	show bool

	mu    sync.Mutex // mu guards the fields below and the line on the terminal.
	last  time.Time
	drawn bool
}

// NewProgress returns a new progress display. Call Done to remove it.
func (e *Env) NewProgress() *Progress {
	return &Progress{env: e, show: e.ErrIsTerminal(), last: e.Now()}
}

// Update redraws the progress line, unless it was drawn within the last redrawInterval.
func (p *Progress) Update(format string, args ...any) {
	if !p.show {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.env.Now()
	if now.Sub(p.last) < redrawInterval {
		return
	}
	p.last, p.drawn = now, true
	p.write("\r\x1b[K" + fmt.Sprintf(format, args...))
}

// Done erases the progress line.
func (p *Progress) Done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drawn {
		p.write("\r\x1b[K")
		p.drawn = false
	}
}

func (p *Progress) write(s string) {
	// A failure to show progress must not fail the command.
	_, _ = fmt.Fprint(p.env.Err, s)
}
