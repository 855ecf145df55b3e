package process

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/subprocess"
)

const (
	// watchInterval is the time between two checks of the child's memory.
	watchInterval = 200 * time.Millisecond
	pingInterval  = time.Second
	// silenceTimeout is long, because a child with a low priority gets little CPU time on a busy node.
	silenceTimeout = 2 * time.Minute
	// stopTimeout is the time that the child has to commit and to leave its groups.
	stopTimeout = 10 * time.Second
)

// parent supervises one child.
type parent struct {
	*Engine
	child *subprocess.Child
	link  *link
	// reportedBytes is the memory in the child's latest response to methodMemory.
	reportedBytes atomic.Int64
	// silence counts the checks since that response. A clock would also advance while the machine is suspended.
	silence atomic.Int64
}

// runChild starts a child, and returns the reason for which it has ended.
func (e *Engine) runChild(ctx context.Context) error {
	c := e.opts.Config.SQL
	child, err := kind().Start(c.Niceness, "--service-id="+c.ServiceID)
	if err != nil {
		return fmt.Errorf("start it: %w", err)
	}
	p := &parent{Engine: e, child: child, link: newLink(child.Socket, e.opts.serveHost)}
	var (
		helpers sync.WaitGroup
		crash   string
		runErr  error
	)
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	helpers.Go(p.link.run)
	helpers.Go(func() { p.pingUntilStop(ctx) })
	helpers.Go(func() {
		crash = child.ReadOutput(func(line string) {
			e.opts.Logger.Info("The SQL process has written to its standard output", "line", line)
		})
	})
	helpers.Go(func() {
		defer close(ended)
		runErr = p.runEngine()
	})
	reason := p.watch(ctx, ended)
	child.Kill()
	cancel()
	helpers.Wait()
	switch exit := child.Wait(); {
	case reason != nil:
		return fmt.Errorf("it was killed, because %w", reason)
	case crash != "":
		return fmt.Errorf("it crashed: %s", crash)
	case errors.Is(runErr, errDisconnected):
		return fmt.Errorf("it ended unexpectedly (%v). Unless an operator has killed it, check the kernel's log for a "+
			"lack of memory", exit)
	}
	return cmp.Or(runErr, errors.New("the engine has stopped"))
}

// runEngine returns when the engine in the child has stopped, or the child is gone.
func (p *parent) runEngine() error {
	o := &p.opts
	args := runArgs{
		Config: o.Config.SQL, MaskedFields: o.Config.MaskedFields, UnmaskedUsers: o.Config.UnmaskedUsers,
		Address: o.Host.Address(), Level: subprocess.LevelOf(o.Logger),
	}
	_, err := invoke[none](context.Background(), p.link, methodRun, args, func(tag byte, data []byte) error {
		if tag == itemReady {
			p.child.Deprioritize(o.Config.SQL.Niceness)
			o.Logger.Info("The SQL process has started", "pid", p.child.PID())
			p.setState(p.link, nil)
			return nil
		}
		var entry subprocess.LogEntry
		if err := json.Unmarshal(data, &entry); err != nil {
			return err
		}
		entry.Log(o.Logger)
		return nil
	})
	return err
}

// pingUntilStop asks for the child's memory until ctx ends, and then asks the child to stop.
func (p *parent) pingUntilStop(ctx context.Context) {
	for pause.For(ctx, pingInterval) == nil {
		if size, err := invoke[int64](ctx, p.link, methodMemory, none{}, nil); err == nil {
			p.reportedBytes.Store(size)
			p.silence.Store(0)
		}
	}
	// Ignore the error, which means that the child is already gone.
	_, _ = invoke[none](context.WithoutCancel(ctx), p.link, methodStop, none{}, nil)
}

// watch returns nil when the engine has ended, or the reason for which the child must be killed.
func (p *parent) watch(ctx context.Context, ended <-chan struct{}) error {
	var deadline <-chan time.Time
	for ticks, stopping := time.Tick(watchInterval), ctx.Done(); ; {
		select {
		case <-ended:
			return nil
		case <-stopping:
			stopping, deadline = nil, time.After(stopTimeout)
		case <-deadline:
			return fmt.Errorf("it did not stop within %v", stopTimeout)
		case <-ticks:
			if err := p.check(); err != nil {
				return err
			}
		}
	}
}

func (p *parent) check() error {
	if time.Duration(p.silence.Add(1))*watchInterval > silenceTimeout {
		return fmt.Errorf("it did not respond for %v", silenceTimeout)
	}
	used, ok := p.child.ResidentBytes()
	if !ok {
		used = p.reportedBytes.Load()
	}
	p.memoryBytes.Store(used)
	if limit := p.opts.Config.SQL.MemoryBytes; used > limit {
		return fmt.Errorf("it used %s of memory, and the limit is %s. Run fewer queries, or raise "+
			"moldau.sql.memory.bytes", human.Bytes(used), human.Bytes(limit))
	}
	return nil
}
