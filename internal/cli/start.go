package cli

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
)

// shutdownTimeout bounds a clean stop. What is not flushed by then is recovered
// at the next start.
const shutdownTimeout = 5 * time.Minute

func newStart() *cobra.Command {
	var overrides []string
	var port uint16
	var log logging
	cmd := &cobra.Command{
		Use:   "start [server.properties]",
		Short: "Run a node",
		Long: `Run a node: a broker, a controller, or both.

Without a file the node is a cluster of one: Kafka on localhost:9092, the
controller on localhost:9093, console, metrics and health on
http://localhost:9080, schema registry and REST proxy on 8081 and 8082, data
in ./moldau-data. It formats itself at its first start. With a file it takes
Kafka's settings from it; KAFKA_* environment variables and --override go before
the file, the last one first.

It logs to standard error. SIGTERM, SIGINT and SIGHUP stop it cleanly.`,
		Example: `  moldau start
  moldau start --port 9192                       # another one beside it
  moldau start server.properties --override log.dirs=/var/lib/moldau`,
		Args: cmdline.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			logger, level, err := log.open(cmd.ErrOrStderr(), os.Getenv)
			if err != nil {
				return err
			}
			cfg := broker.Config{Overrides: overrides, Environ: os.Environ(), Logger: logger, LogLevel: level, Internal: nodehooks.Hooks{Services: services()}}
			if len(args) == 1 {
				cfg.File = args[0]
			}
			if cmd.Flags().Changed("port") {
				if cfg.File != "" {
					return cmdline.Usagef("--port is for a node without a file: change listeners in %s", cfg.File)
				}
				cfg.Overrides = slices.Concat(neighbour(port), overrides)
			}
			if err := checkOverrides(overrides); err != nil {
				return err
			}
			addProcessors()
			defer runtime.KeepAlive(cmdline.NewBallast(ballast))
			return runNode(cmd.Context(), cfg)
		},
	}
	cmd.Flags().Uint16Var(&port, "port", usualPort, "`port` for clients, for another node on this machine: its other ports and its data keep their distance")
	log.addFlags(cmd)
	addOverrides(cmd, &overrides)
	return cmd
}

// addOverrides adds the flag -o, --override to a command that reads a node's configuration.
func addOverrides(cmd *cobra.Command, overrides *[]string) {
	cmd.Flags().StringArrayVarP(overrides, "override", "o", nil, "set `key=value` as in server.properties (repeatable)")
	// The flag was added above.
	_ = cmd.RegisterFlagCompletionFunc("override", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return cmdline.CompleteKeys(slices.Concat(config.BrokerKeys().Keys(), config.OwnKeys().Keys()), "="), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	})
}

// checkOverrides refuses what is no key=value.
func checkOverrides(overrides []string) error {
	for _, o := range overrides {
		if _, _, ok := config.CutSetting(o); !ok {
			return cmdline.Usagef("--override %s: want key=value", config.WithoutValue(o))
		}
	}
	return nil
}

// neighbour are the settings of a node whose port is not the usual one: the other ports
// keep their distance to it, and the data has a directory of its own.
func neighbour(port uint16) []string {
	settings := []string{fmt.Sprintf("listeners=PLAINTEXT://localhost:%d", port)}
	if http := int(port) - usualPort + usualHTTP; port != usualPort && http > 0 {
		settings = append(settings, fmt.Sprintf("log.dirs=./moldau-data-%d", port), fmt.Sprintf("moldau.http.listener=localhost:%d", http))
		settings = append(settings, noServicePorts()...)
	}
	return settings
}

// noServicePorts leave the usual ports of registry and REST proxy to the node on the usual port.
// Others serve them under /registry/ and /rest/.
func noServicePorts() []string { return []string{"moldau.registry.listener=", "moldau.rest.listener="} }

// addProcessors gives Go's scheduler two processors more than it takes by itself, unless
// GOMAXPROCS says how many. The broker waits for its clients in the kernel, and for
// the scheduler whoever does so keeps a processor for a while: without one more the broker
// would have to wait in a dearer way. And while a processor is idle, the scheduler
// lets those who wait for a disk keep theirs (docs/adr/0004-epoll.md). Only Linux has that.
func addProcessors() {
	if runtime.GOOS == "linux" && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 2)
	}
}

// ballast spaces the garbage collections of a broker with little in its heap, which
// is most of them: with 1 MB alive Go collects after every 3 MB, nine times a second at
// 30,000 records a second, and each time some of the requests have to wait.
const ballast = 32 << 20

// runNode runs a node until ctx ends, by SIGTERM or SIGINT, or until it fails.
func runNode(ctx context.Context, cfg broker.Config) error {
	node, err := broker.Start(ctx, cfg)
	if err != nil {
		return err
	}
	announce := func(state string) {
		if err := notify(state); err != nil {
			cfg.Logger.Warn("The service manager waits for a message that cannot be sent: check NOTIFY_SOCKET", "error", err)
		}
	}
	announce("READY=1")
	select {
	case <-ctx.Done():
		cfg.Logger.Info("Stopping; a second signal stops without waiting")
	case <-node.Done():
	}
	announce("STOPPING=1")
	began := time.Now()
	shutdown, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if err := node.Shutdown(shutdown); err != nil {
		return err
	}
	cfg.Logger.Info("Stopped", "took", time.Since(began).Round(time.Millisecond))
	return nil
}
