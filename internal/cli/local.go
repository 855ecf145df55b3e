package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func newLocal(env *cmdline.Env) *cobra.Command {
	l := local{env: env}
	cmd := &cobra.Command{
		Use:   "local",
		Short: "Run a cluster on this machine, to try things out",
		Long: `Run a cluster on this machine, to try things out: three nodes, each a process of its own,
which replicate to each other. Kill one of them and see what happens; Enter starts it again.

Each node has its directory with its server.properties, data and log below --dir. The same
command goes on with them the next time. A node whose data was removed joins the others anew.`,
		Example: `  moldau cluster local
  moldau cluster local --nodes 5 --dir /tmp/five --port 19092`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if l.count < 1 || l.count > maxLocalNodes {
				return cmdline.Usagef("--nodes %d: want 1 to %d", l.count, maxLocalNodes)
			}
			l.counted, l.placed = cmd.Flags().Changed("nodes"), cmd.Flags().Changed("port")
			return l.run(cmd.Context())
		},
	}
	cmd.Flags().IntVar(&l.count, "nodes", 3, "how many `nodes`")
	cmd.Flags().StringVar(&l.dir, "dir", "moldau-cluster", "`directory` of the nodes")
	cmd.Flags().Uint16Var(&l.port, "port", usualPort, "`port` for clients of the first node; without it, others if this one is taken")
	cmd.Flags().StringArrayVar(&l.overrides, "override", nil, "set `key=value` of new nodes as in server.properties (repeatable)")
	_ = cmd.MarkFlagDirname("dir") // It was added above.
	return cmd
}

const (
	maxLocalNodes = 9
	// usualPort and usualHTTP are those of a node without settings. The controller has the port
	// above that for clients, and the next node of a machine those a hundred further.
	usualPort, usualHTTP, localStep = 9092, 9080, 100
	// localStart bounds how long the nodes may take to be ready.
	localStart = time.Minute
)

// local is a cluster on this machine.
type local struct {
	env             *cmdline.Env
	count           int
	counted, placed bool // The number of nodes, and the port, were given.
	dir             string
	port            uint16
	overrides       []string
	nodes           []*localNode
}

// localNode is one node of it.
type localNode struct {
	id   int
	dir  string
	http string
	// kafka is where clients reach it.
	kafka string
	// data is the log directory that has its metadata.
	data   string
	cmd    *exec.Cmd
	exited chan struct{}
}

func (n *localNode) file() string { return filepath.Join(n.dir, "server.properties") }
func (n *localNode) log() string  { return filepath.Join(n.dir, "log") }

// down reports whether the process has ended, or was never started.
func (n *localNode) down() bool {
	if n.cmd == nil {
		return true
	}
	select {
	case <-n.exited:
		return true
	default:
		return false
	}
}

func (l *local) run(ctx context.Context) error {
	err := l.find()
	if err == nil && len(l.nodes) == 0 {
		err = l.create(ctx)
	}
	if err != nil {
		return err
	}
	ended := make(chan *localNode, 2*maxLocalNodes) // Each may end while it starts again, and at the end.
	defer l.stop()
	if err := l.start(ctx, ended); err != nil {
		return err
	}
	if err := l.introduce(); err != nil {
		return err
	}
	enter := make(chan struct{})
	// Nothing interrupts a read of a terminal: the goroutine ends with the process.
	go func() {
		for lines := bufio.NewScanner(l.env.In); lines.Scan(); {
			enter <- struct{}{}
		}
	}()
	for {
		select {
		case <-ctx.Done():
			l.env.Notef("Stopping; the data stays in %s", l.dir)
			return nil
		case n := <-ended:
			l.env.Notef("Node %d has ended: %v. Enter starts it again, or in another shell: moldau start %s", n.id, n.cmd.ProcessState, n.file())
		case <-enter:
			if err := l.start(ctx, ended); err != nil {
				l.env.Report(err)
			}
		}
	}
}

// find takes up the nodes of an earlier run.
func (l *local) find() error {
	dir, err := filepath.Abs(l.dir)
	if err != nil {
		return err
	}
	l.dir = dir
	for id := 1; id <= maxLocalNodes; id++ {
		n := &localNode{id: id, dir: filepath.Join(dir, fmt.Sprint("node-", id))}
		if _, err := os.Stat(n.file()); err != nil {
			continue // Those after it are still a cluster, on top of which no new one may be made.
		}
		static, _, err := config.Load(config.Sources{File: n.file()})
		if err != nil {
			return fmt.Errorf("%s: %w", n.file(), err)
		}
		b := static.Broker
		if len(b.AdvertisedListeners) == 0 {
			return fmt.Errorf("%s is not of a broker", n.file())
		}
		n.kafka, n.http = fmt.Sprintf("%s:%d", b.AdvertisedListeners[0].Host, b.AdvertisedListeners[0].Port), b.HTTPListener
		n.data = b.MetadataDir
		l.nodes = append(l.nodes, n)
	}
	if len(l.nodes) > 0 && (l.counted && l.count != len(l.nodes) || l.placed || len(l.overrides) > 0) {
		return cmdline.WithHint(cmdline.Usagef("%s has a cluster of %s already, which has its own settings", l.dir, human.Count(len(l.nodes), "node")),
			"leave out the flags to go on with it, or name another directory with --dir")
	}
	return nil
}

// create writes the settings of new nodes and formats them: all are the first controllers, of a
// quorum that may change while it runs.
func (l *local) create(ctx context.Context) error {
	port := int(l.port)
	var controllers, initial []string
	for id := 1; id <= l.count; id++ {
		for !free(port) || !free(port+1) || !free(port-usualPort+usualHTTP) {
			if l.placed && id == 1 {
				return fmt.Errorf("the ports %d, %d and %d are not all free: choose another one with --port, or leave it out", port, port+1, port-usualPort+usualHTTP)
			}
			if port += localStep; port > 1<<16-localStep {
				return errors.New("there are not enough free ports")
			}
		}
		dir := filepath.Join(l.dir, fmt.Sprint("node-", id))
		l.nodes = append(l.nodes, &localNode{
			id: id, dir: dir, data: filepath.Join(dir, "data"),
			kafka: fmt.Sprint("localhost:", port), http: fmt.Sprint("localhost:", port-usualPort+usualHTTP),
		})
		controller := fmt.Sprint("localhost:", port+1)
		controllers = append(controllers, controller)
		initial = append(initial, fmt.Sprintf("%d@%s:%v", id, controller, kafka.NewUUID()))
		port += localStep
	}
	var addresses []string
	for _, n := range l.nodes {
		addresses = append(addresses, n.kafka)
	}
	if err := os.MkdirAll(l.dir, 0o750); err != nil {
		return err
	}
	if err := os.WriteFile(l.clientFile(), []byte("bootstrap.servers="+strings.Join(addresses, ",")+"\n"), 0o600); err != nil {
		return err
	}
	clusterID := kafka.NewUUID().String()
	for i, n := range l.nodes {
		err := n.write(l.count, controllers, l.overrides)
		if err == nil {
			_, err = broker.Format(ctx, broker.Config{File: n.file()}, broker.FormatOptions{ClusterID: clusterID, InitialControllers: initial})
		}
		if err != nil {
			for _, begun := range l.nodes[:i+1] { // Half a cluster is none.
				err = errors.Join(err, os.RemoveAll(begun.dir))
			}
			return err
		}
	}
	return nil
}

// clientFile has what clients need to know.
func (l *local) clientFile() string { return filepath.Join(l.dir, "client.properties") }

// free reports whether nobody listens on a port of this machine.
func free(port int) bool {
	listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", fmt.Sprint("localhost:", port))
	return err == nil && listener.Close() == nil
}

func (n *localNode) write(count int, controllers, overrides []string) error {
	if err := os.MkdirAll(n.dir, 0o750); err != nil {
		return err
	}
	if n.kafka != fmt.Sprint("localhost:", usualPort) {
		overrides = append(noServicePorts(), overrides...)
	}
	settings := slices.Concat([]string{
		"# Written by 'moldau cluster local'. A change counts at the next start of the node.",
		fmt.Sprint("node.id=", n.id), "process.roles=broker,controller",
		"listeners=PLAINTEXT://" + n.kafka + ",CONTROLLER://" + controllers[n.id-1], "controller.listener.names=CONTROLLER",
		"controller.quorum.bootstrap.servers=" + strings.Join(controllers, ","),
		"log.dirs=" + n.data, "moldau.http.listener=" + n.http, fmt.Sprint("broker.rack=rack-", n.id),
		fmt.Sprint("default.replication.factor=", min(count, 3)), fmt.Sprint("min.insync.replicas=", max(1, min(count, 3)-1)),
		"group.initial.rebalance.delay.ms=0",
	}, overrides)
	return os.WriteFile(n.file(), []byte(strings.Join(settings, "\n")+"\n"), 0o600)
}

// start starts the nodes that are down, together, since none is ready without a majority, and
// waits for them.
func (l *local) start(ctx context.Context, ended chan<- *localNode) error {
	var started []*localNode
	for _, n := range l.nodes {
		if !n.down() {
			continue
		}
		flags, err := l.formatWiped(ctx, n)
		if err == nil {
			err = n.launch(ended, flags)
		}
		if err != nil {
			return err
		}
		started = append(started, n)
	}
	ctx, cancel := context.WithTimeout(ctx, localStart)
	defer cancel()
	for _, n := range started {
		if err := n.awaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// formatWiped treats a node whose data is gone as one with a new disk, and gives the flags with
// which it takes over the vote of the old one.
func (l *local) formatWiped(ctx context.Context, n *localNode) (flags []string, err error) {
	if _, err := n.clusterID(); !errors.Is(err, fs.ErrNotExist) {
		return nil, nil // Its start tells what else is wrong.
	}
	o, kept := broker.FormatOptions{NoInitialControllers: true}, 0
	for _, other := range l.nodes {
		if id, err := other.clusterID(); err == nil {
			o.ClusterID, kept = id, kept+1
		}
	}
	if kept <= len(l.nodes)/2 {
		return nil, cmdline.WithHint(fmt.Errorf("the data of node %d is gone, and no majority of the nodes has the metadata", n.id), "remove %s to begin a new cluster", l.dir)
	}
	l.env.Notef("The data of node %d is gone: it joins anew, and copies its replicas from the others", n.id)
	_, err = broker.Format(ctx, broker.Config{File: n.file()}, o)
	return []string{"--override", "controller.quorum.auto.join.enable=true"}, err
}

func (n *localNode) clusterID() (string, error) {
	text, err := os.ReadFile(filepath.Join(n.data, "meta.properties"))
	if err != nil {
		return "", err
	}
	meta, err := config.ReadProperties(text)
	return meta["cluster.id"], err
}

// launch starts this program anew as the node, and tells ended of its end.
func (n *localNode) launch(ended chan<- *localNode, flags []string) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(n.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // The process has its own.
	// It ends by a signal of ours, and not with the context, which would kill it.
	cmd := exec.Command(program, append([]string{"start", n.file()}, flags...)...) //nolint:noctx // As above.
	cmd.Args[0] = os.Args[0]
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, apart()
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { // They would be settings.
		return strings.HasPrefix(v, "KAFKA_") || strings.HasPrefix(v, "CLUSTER_ID=") || strings.HasPrefix(v, "NOTIFY_SOCKET=")
	})
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	n.cmd, n.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // ProcessState tells it.
		close(exited)
		ended <- n
	}()
	return nil
}

func (n *localNode) awaitReady(ctx context.Context) error {
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.http+"/readyz", nil)
		if err != nil {
			return err
		}
		if resp, err := http.DefaultClient.Do(req); err == nil {
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-n.exited:
			return cmdline.WithHint(fmt.Errorf("node %d has ended while it started: %v", n.id, n.cmd.ProcessState), "%s says why", n.log())
		case <-ctx.Done():
			return cmdline.WithHint(fmt.Errorf("node %d is not ready: %w", n.id, ctx.Err()), "%s says why", n.log())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// introduce shows where the nodes are, and what can be done.
func (l *local) introduce() error {
	table := cmdline.NewTable(l.env, ">NODE", "KAFKA", "METRICS", ">PID", "FOLDER")
	for _, n := range l.nodes {
		table.Row(n.id, n.kafka, "http://"+n.http+"/metrics", n.cmd.Process.Pid, n.dir)
	}
	if err := table.Write(); err != nil {
		return err
	}
	last := l.nodes[len(l.nodes)-1]
	return l.env.Printf(`
In another shell:
  export %s=%s
  moldau cluster status
  kill -9 %d    # and status again; Enter here starts the node again
Ctrl-C stops all of them.`, cmdline.ConfigVariable, l.clientFile(), last.cmd.Process.Pid)
}

// stop stops the nodes as SIGTERM does, together, and waits for them.
func (l *local) stop() {
	for _, n := range l.nodes {
		if !n.down() {
			_ = n.cmd.Process.Signal(syscall.SIGTERM) // It may have ended just now.
		}
	}
	for _, n := range l.nodes {
		if n.cmd != nil {
			<-n.exited
		}
	}
}
