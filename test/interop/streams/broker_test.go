//go:build e2e

package streams

import (
	"context"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

// These timeouts are short, because the tests wait for them after each crash. If one expires by accident on a slow
// machine, the application recovers and its results stay exact.
const (
	sessionTimeout     = "3000"
	heartbeatInterval  = "300"
	transactionTimeout = 5 * time.Second
)

// waitTimeout limits each wait. Only a failing test reaches it.
const waitTimeout = 3 * time.Minute

var brokerSettings = map[string]string{
	"group.min.session.timeout.ms":                                sessionTimeout,
	"group.streams.min.session.timeout.ms":                        sessionTimeout,
	"group.streams.session.timeout.ms":                            sessionTimeout,
	"group.streams.min.heartbeat.interval.ms":                     heartbeatInterval,
	"group.streams.heartbeat.interval.ms":                         heartbeatInterval,
	"group.initial.rebalance.delay.ms":                            "0",
	"group.streams.initial.rebalance.delay.ms":                    "0",
	"group.streams.assignment.interval.ms":                        "0",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms": "300",
	"auto.create.topics.enable":                                   "false",
}

// broker is a running cluster of one node.
type broker struct {
	addr          string
	isApacheKafka bool
}

func TestApplicationsAsProcesses(t *testing.T) {
	for name, start := range map[string]func(context.Context, *testing.T) broker{
		"Moldau": startMoldau, "ApacheKafka": startApacheKafka,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			b := start(ctx, t)
			for name, test := range map[string]func(*testing.T, broker){
				"HandoverWithClassicProtocol": testHandoverWithClassicProtocol,
				"HandoverWithStreamsProtocol": testHandoverWithStreamsProtocol,
				"WordCountIsExactlyOnce":      testWordCountIsExactlyOnce,
			} {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					test(t, b)
				})
			}
		})
	}
}

func startMoldau(ctx context.Context, t *testing.T) broker {
	options := moldau.Options{Binary: binary, Dir: t.TempDir()}
	for key, value := range brokerSettings {
		options.Overrides = append(options.Overrides, key+"="+value)
	}
	p, err := moldau.Start(ctx, options)
	must.OK(t, err)
	t.Cleanup(func() {
		p.Kill()
		logIfFailed(t, "Moldau", p.Output())
	})
	return broker{addr: p.Addr()}
}

func startApacheKafka(ctx context.Context, t *testing.T) broker {
	install, err := apachekafka.Find()
	must.OK(t, err)
	node, err := install.NewNode(apachekafka.Options{
		LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(), Properties: brokerSettings,
	})
	must.OK(t, err)
	must.OK(t, node.Format(ctx, "MoldauStreamsCluster01", ""))
	p, err := node.Start(ctx)
	must.OK(t, err)
	t.Cleanup(func() {
		must.OK(t, p.Kill())
		logIfFailed(t, "Apache Kafka", p.Output())
	})
	return broker{addr: node.Addr(), isApacheKafka: true}
}

func logIfFailed(t *testing.T, name, log string) {
	const maxSize = 32 << 10
	if t.Failed() {
		t.Logf("the end of the log of %s:\n%s", name, log[max(0, len(log)-maxSize):])
	}
}
