package kafkascripts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
)

// retryDelays are the delays between attempts to reach the cluster, as with Kafka's default reconnect.backoff.ms.
var retryDelays = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}

// connectionFlags returns --bootstrap-server and --command-config, followed by more.
func connectionFlags(more ...flag) []flag {
	server := bootstrapServerFlag()
	if slices.ContainsFunc(more, func(f flag) bool { return f.name == "broker-list" }) {
		server.aliases = nil // In these scripts, --broker-list takes broker IDs.
	}
	return slices.Concat([]flag{server, commandConfigFlag()}, more)
}

// bootstrapServerFlag returns --bootstrap-server. It has the alias --broker-list, which Kafka 4.0 removed.
func bootstrapServerFlag(aliases ...string) flag {
	return flag{
		name: "bootstrap-server", aliases: append(aliases, "broker-list"), arg: "host:port,...",
		help: "The brokers to connect to.",
	}
}

func bootstrapControllerFlag(aliases ...string) flag {
	return flag{
		name: "bootstrap-controller", aliases: aliases, arg: "host:port,...",
		help: "The controllers to connect to, instead of brokers.",
	}
}

func commandConfigFlag(aliases ...string) flag {
	return flag{
		name: "command-config", aliases: aliases, arg: "file",
		help: "A file with client properties, such as those for TLS and SASL.",
	}
}

// cluster is a connection to a cluster. It is closed when the script ends.
type cluster struct {
	// Requestor sends a request to the appropriate broker, or with --bootstrap-controller to the active controller.
	kmsg.Requestor
	// admin and kgo are nil with --bootstrap-controller, because controllers do not serve Metadata requests.
	admin *admin.Client
	kgo   *kgo.Client
	// timeoutMs is the value of request.timeout.ms, for requests that pass a timeout to the broker.
	timeoutMs int32
}

// connect connects to the cluster that --bootstrap-server and --command-config describe. Like Kafka's admin client, it
// waits for the cluster for up to default.api.timeout.ms.
func (in *invocation) connect(ctx context.Context) (*cluster, error) {
	if err := in.require("bootstrap-server"); err != nil {
		return nil, err
	}
	if err := in.configure("bootstrap-server"); err != nil {
		return nil, err
	}
	kafkaClient, err := in.dial(ctx, in.conn.FailFastClient)
	if err != nil {
		return nil, err
	}
	timeout, err := in.conn.RequestTimeout()
	if err != nil {
		return nil, err
	}
	adminClient := admin.New(kafkaClient, admin.Options{
		RequestTimeout: timeout,
		OnWarning:      func(message string) { in.warnf("%s", message) },
		Dial:           in.conn.DirectClient,
		Now:            in.env.Now,
	})
	return &cluster{Requestor: kafkaClient, admin: adminClient, kgo: kafkaClient, timeoutMs: millis(timeout)}, nil
}

// connectToEither is like connect for a script that also has --bootstrap-controller.
func (in *invocation) connectToEither(ctx context.Context) (*cluster, error) {
	switch in.count("bootstrap-server", "bootstrap-controller") {
	case 0:
		return nil, usagef("You must specify either --bootstrap-controller or --bootstrap-server.")
	case 2:
		return nil, usagef("You cannot specify both --bootstrap-controller and --bootstrap-server.")
	}
	if in.has("bootstrap-server") {
		return in.connect(ctx)
	}
	if err := in.configure("bootstrap-controller"); err != nil {
		return nil, err
	}
	timeout, err := in.conn.RequestTimeout()
	return &cluster{Requestor: activeController{in}, timeoutMs: millis(timeout)}, err
}

// activeController looks up the active controller for each request, so that a retry reaches the new one after a
// failover.
type activeController struct{ in *invocation }

// Request implements kmsg.Requestor.
func (a activeController) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	kafkaClient, err := a.in.dial(ctx, a.in.activeControllerClient)
	if err != nil {
		return nil, err
	}
	return kafkaClient.SeedBrokers()[0].Request(ctx, req)
}

// activeControllerClient returns a client whose only bootstrap server is the active controller.
func (in *invocation) activeControllerClient(ctx context.Context) (*kgo.Client, error) {
	addresses, err := in.conn.Brokers()
	for _, address := range addresses {
		var active string
		if active, err = in.findActiveController(ctx, address); err == nil {
			return in.conn.DirectClient(active)
		}
	}
	return nil, err
}

// findActiveController asks the controller at address for the address of the active controller.
func (in *invocation) findActiveController(ctx context.Context, address string) (string, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = kafka.EndpointController
	var resp *kmsg.DescribeClusterResponse
	err := in.withNode(address, func(node *kgo.Broker) (err error) {
		resp, err = req.RequestWith(ctx, node)
		return err
	})
	if err != nil {
		return "", err
	}
	if err := client.ExplainCode(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return "", err
	}
	for _, node := range resp.Brokers {
		if node.NodeID == resp.ControllerID {
			return clusterNode(node).address(), nil
		}
	}
	return "", kerr.NotController
}

// withNode calls f with a connection to the broker or controller at address, and closes the connection afterwards.
func (in *invocation) withNode(address string, f func(node *kgo.Broker) error) error {
	kafkaClient, err := in.conn.DirectClient(address)
	if err != nil {
		return err
	}
	defer kafkaClient.Close()
	return f(kafkaClient.SeedBrokers()[0])
}

func millis(d time.Duration) int32 { return int32(d.Milliseconds()) }

// configure sets in.conn from --command-config and the addresses in the flag bootstrapFlag. It does not connect.
func (in *invocation) configure(bootstrapFlag string) error {
	properties, err := in.propertiesFile("command-config")
	if err != nil {
		return err
	}
	return in.configureWith(bootstrapFlag, properties)
}

// configureWith is like configure with the given client properties. It also checks opts, the script's own client
// options, because the console producer and consumer only log the errors that occur once they run.
func (in *invocation) configureWith(bootstrapFlag string, properties map[string]string, opts ...kgo.Opt) error {
	if in.has(bootstrapFlag) && strings.Trim(in.value(bootstrapFlag), ", \t\r\n") == "" {
		// An unset shell variable must not select the default address, where another cluster may run.
		return usagef("Option %s requires an argument", bootstrapFlag)
	}
	in.conn = cmdline.NewConnectionTo(in.env, in.value(bootstrapFlag), properties)
	common, err := in.conn.Options()
	if err != nil {
		return err
	}
	if err := kgo.ValidateOpts(slices.Concat(common, opts)...); err != nil {
		return fmt.Errorf("invalid client configuration: %w", err)
	}
	return nil
}

// propertiesFile returns the properties in the file that a flag names. The map is empty if the flag is absent.
func (in *invocation) propertiesFile(flagName string) (map[string]string, error) {
	if !in.has(flagName) {
		return map[string]string{}, nil
	}
	return cmdline.ReadClientProperties(in.value(flagName))
}

// dial calls newClient until the cluster responds or default.api.timeout.ms has passed. Health checks and init
// containers rely on this wait, because they often start before the broker does. The client is closed when the script
// ends.
func (in *invocation) dial(
	ctx context.Context, newClient func(context.Context) (*kgo.Client, error),
) (*kgo.Client, error) {
	timeout, err := in.conn.APITimeout()
	if err != nil {
		return nil, err
	}
	return in.dialFor(ctx, timeout, newClient)
}

// dialFor is like dial with the given timeout.
func (in *invocation) dialFor(
	ctx context.Context, timeout time.Duration, newClient func(context.Context) (*kgo.Client, error),
) (*kgo.Client, error) {
	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var lastErr error
	for attempt := 0; ; attempt++ {
		kafkaClient, err := newClient(waitCtx)
		switch {
		case err == nil:
			in.cleanups = append(in.cleanups, kafkaClient.Close)
			return kafkaClient, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case waitCtx.Err() != nil:
			return nil, timeoutf(lastErr, "Timed out waiting for a node assignment.")
		case !isTransient(err):
			return nil, err
		case lastErr == nil:
			in.warnf("WARN %v; retrying", err)
		}
		lastErr = err
		_ = retryDelays.Wait(waitCtx, attempt) // The next attempt notices the end of waitCtx.
	}
}

// isTransient reports whether a connection error may go away when the broker has started.
func isTransient(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error" // With a TLS alert, the broker has rejected this client.
	}
	return errors.Is(err, io.EOF) || errors.Is(err, context.DeadlineExceeded) || kerr.IsRetriable(err)
}
