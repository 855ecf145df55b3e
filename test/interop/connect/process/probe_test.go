//go:build e2e

package process

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
)

// probePlugin returns a source that behaves as its setting action says.
func probePlugin() connect.Plugin {
	return connect.Plugin{
		Class:     "Probe",
		Settings:  []connect.Setting{{Name: "action"}, {Name: "password", Type: connect.SettingPassword}},
		NewSource: func(c *connect.Config) (connect.Source, error) { return &probe{config: c}, nil },
	}
}

type probe struct {
	config *connect.Config
	task   *connect.SourceTask
	device connect.User
}

func (p *probe) Open(ctx context.Context, task *connect.SourceTask) (err error) {
	p.task = task
	task.Logger.Info("Opening the probe", "url", "db://user:"+p.config.String("password"))
	if p.config.String("action") == "login" {
		p.device, err = task.Cluster.Login(ctx, "device", p.config.String("password"), netip.IPv6Loopback())
	}
	return err
}

func (p *probe) Poll(ctx context.Context) (connect.Batch, error) {
	switch p.config.String("action") {
	case "panic":
		// A goroutine of the connector is beyond the reach of any recover in the worker.
		go panic("the password is " + p.config.String("password"))
	case "allocate":
		defer runtime.KeepAlive(bytes.Repeat([]byte{1}, 200<<20))
	case "hang":
		p.task.Monitor.SetActivity("Hanging")
		select {}
	case "login":
		write := connect.Permission{
			Operation: kmsg.ACLOperationWrite,
			Resource:  kmsg.ACLResourceTypeTopic,
			Name:      "sensors",
		}
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			p.task.Monitor.SetActivity(fmt.Sprint("Result: ", p.device.Authorize(ctx, write) == nil))
		}
	}
	<-ctx.Done()
	return connect.Batch{}, ctx.Err()
}

func (*probe) Close() error { return nil }
