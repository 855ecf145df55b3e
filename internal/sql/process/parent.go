package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/subprocess"
)

const (
	// silenceTimeout is long, because a child with a low priority gets little CPU time on a busy node.
	silenceTimeout = 2 * time.Minute
	// stopTimeout is the time that the child has to commit and to leave its groups.
	stopTimeout = 10 * time.Second
)

// parent supervises one child.
type parent struct {
	*Engine
	child *subprocess.Child
}

// runChild starts a child, and returns the reason for which it has ended.
func (e *Engine) runChild(ctx context.Context) error {
	c := e.opts.Config.SQL
	child, err := kind().Start(e.opts.serveHost, c.Niceness, "--service-id="+c.ServiceID)
	if err != nil {
		return fmt.Errorf("start it: %w", err)
	}
	p := &parent{Engine: e, child: child}
	err = child.Supervise(ctx, subprocess.Supervision{
		Subject: "it", Logger: e.opts.Logger, Work: p.runEngine, ReadOutput: p.readOutput, CheckMemory: p.checkMemory,
		SilenceTimeout: silenceTimeout, StopTimeout: stopTimeout, StopTimeoutText: stopTimeout.String(),
		Admission: e.opts.Admission, Kind: admission.SQL,
	})
	return cmp.Or(err, errors.New("the engine has stopped"))
}

// runEngine returns when the engine in the child has stopped, or the child is gone.
func (p *parent) runEngine() error {
	o := &p.opts
	args := runArgs{
		Config: o.Config.SQL, MaskedFields: o.Config.MaskedFields, UnmaskedUsers: o.Config.UnmaskedUsers,
		Address: o.Host.Address(), OwnPrincipal: o.Host.OwnPrincipal(), Level: subprocess.LevelOf(o.Logger),
	}
	onItem := func(tag byte, data []byte) error {
		if tag == itemReady {
			p.child.Deprioritize(o.Config.SQL.Niceness)
			o.Logger.Info("The SQL process has started", "pid", p.child.PID())
			p.setState(p.child.Link, nil)
			return nil
		}
		return subprocess.LogItem(o.Logger, data)
	}
	_, err := subprocess.Call[none](context.Background(), p.child.Link, methodRun, args, onItem)
	return err
}

func (p *parent) readOutput() string {
	return p.child.ReadOutput(func(line string) {
		p.opts.Logger.Info("The SQL process has written to its standard output", "line", line)
	})
}

func (p *parent) checkMemory(used int64) error {
	p.memoryBytes.Store(used)
	if limit := p.opts.Config.SQL.MemoryBytes; used > limit {
		return fmt.Errorf("it used %s of memory, and the limit is %s. Run fewer queries, or raise "+
			"moldau.sql.memory.bytes", human.Bytes(used), human.Bytes(limit))
	}
	return nil
}
