package cmdline

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// BrokersVariable is the environment variable that names brokers where neither
// -b nor bootstrap.servers does.
const BrokersVariable = "MOLDAU_BROKERS"

// ConfigVariable is the environment variable that names a properties file where
// --command-config does not.
const ConfigVariable = "MOLDAU_CONFIG"

// defaultBrokers is where a node started without settings listens.
const defaultBrokers = "localhost:9092"

// softwareName and softwareVersion are how the command line introduces itself to
// brokers (KIP-511).
const softwareName, softwareVersion = "moldau-cli", "1"

// Connection is how a command reaches a cluster: its flags, and the clients they
// make. It belongs to one command and its children.
type Connection struct {
	env        *Env
	brokers    []string
	file       string
	pairs      []string
	registry   string // The flag of NewRegistry.
	verbosity  int
	properties func() []Property
	fileValues map[string]string // All properties of the file, once readFile has run.

	// What the properties say, resolved once, by settings.
	resolved *settings
	dials    dials
}

// settings are the client properties of a Connection, after their defaults.
type settings struct {
	seeds          []string
	clientID       string
	requestTimeout time.Duration // One request and its answer.
	apiTimeout     time.Duration // An operation with all its retries.
	dialTimeout    time.Duration
	tls            func(host string) *tls.Config // Nil speaks plain text.
	security       security
	more           []kgo.Opt
	values         map[string]string // The properties as they were given.
}

// NewConnection adds the flags that name a cluster to a command; its children
// inherit them. Further properties are those only this command knows, such as a
// producer's.
func NewConnection(env *Env, cmd *cobra.Command, further ...Property) *Connection {
	// Every command has a Connection, but only one command runs. The list is therefore built on first use.
	c := &Connection{env: env, properties: sync.OnceValue(func() []Property {
		return slices.Concat(clientProperties(), securityProperties(), loginProperties(), registryProperties(), further)
	})}
	flags := cmd.PersistentFlags()
	flags.StringSliceVarP(&c.brokers, "brokers", "b", nil,
		"`host:port` of one or more brokers, with commas between (default "+defaultBrokers+", or what $"+BrokersVariable+" says)")
	flags.StringArrayVarP(&c.pairs, "property", "X", nil, "set a client property by Kafka's name, as `key=value` (repeatable; -X list lists them)")
	flags.StringVar(&c.file, "command-config", "", "properties `file` with client properties by Kafka's names; -X goes before it (default what $"+ConfigVariable+" says)")
	flags.CountVarP(&c.verbosity, "verbose", "v", "tell on standard error what the client does; -vv tells all of it")
	cmd.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		env.root, env.conn = cmd.Root(), c
		if slices.Contains(c.pairs, "list") {
			return c.list()
		}
		return nil
	}
	env.CompleteFlag(cmd, "brokers", cobra.NoFileCompletions)
	env.CompleteFlag(cmd, "property", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		var names []string
		for _, p := range c.properties() {
			names = append(names, p.Name+"=\t"+p.Doc)
		}
		return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	})
	return c
}

// list is -X list: it prints the properties in place of what the command does.
func (c *Connection) list() error {
	table := NewTable(c.env, "PROPERTY", "~MEANING")
	for _, p := range slices.SortedFunc(slices.Values(c.properties()), func(a, b Property) int { return strings.Compare(a.Name, b.Name) }) {
		table.Row(p.Name, p.Doc)
	}
	if err := table.Write(); err != nil {
		return err
	}
	return ErrDone
}

// Brokers are the addresses that the command was given, or the default ones.
func (c *Connection) Brokers() ([]string, error) {
	s, err := c.settings()
	if err != nil {
		return nil, err
	}
	return s.seeds, nil
}

// RequestTimeout is request.timeout.ms.
func (c *Connection) RequestTimeout() (time.Duration, error) {
	s, err := c.settings()
	if err != nil {
		return 0, err
	}
	return s.requestTimeout, nil
}

// Options are the options of a client of the cluster. Options that a command
// adds behind them go before them.
func (c *Connection) Options() ([]kgo.Opt, error) {
	s, err := c.settings()
	if err != nil {
		return nil, err
	}
	return slices.Concat(c.transport(s), s.security.options(), s.more), nil
}

// Proof is how a client shows who it is.
type Proof int

// The proofs.
const (
	NoProof Proof = iota
	AuthSASL
	AuthCertificate
)

// WithoutLogin gives Options, which has succeeded, without the credentials of SASL, for clients
// that bring their own. A certificate stays.
func (c *Connection) WithoutLogin() ([]kgo.Opt, Proof) {
	s, proof := c.resolved, NoProof
	if strings.HasPrefix(s.security.protocol, "SASL") {
		proof = AuthSASL
	} else if s.tls != nil && len(s.tls("").Certificates) > 0 {
		proof = AuthCertificate
	}
	return slices.Concat(c.transport(s), s.more), proof
}

func (c *Connection) transport(s *settings) []kgo.Opt {
	opts := []kgo.Opt{
		kgo.SeedBrokers(s.seeds...),
		kgo.ClientID(s.clientID),
		kgo.SoftwareNameAndVersion(softwareName, softwareVersion),
		kgo.DisableClientMetrics(),
		kgo.RequestTimeoutOverhead(s.requestTimeout),
		kgo.RetryTimeout(s.apiTimeout),
		// A command lives for moments and acts on what it has just changed.
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.Dialer(c.dials.dialer(s)),
	}
	if logger := c.Logger(); logger != nil {
		opts = append(opts, kgo.WithLogger(logger))
	}
	return opts
}

// Dialer is that of Options, which has succeeded.
func (c *Connection) Dialer() dialContext { return c.dials.dialer(c.resolved) }

// Logger is where clients log, as -v says; nil for nowhere.
func (c *Connection) Logger() kgo.Logger {
	switch {
	case c.verbosity >= 2:
		return kgo.BasicLogger(c.env.Err, kgo.LogLevelDebug, nil)
	case c.verbosity == 1:
		return kgo.BasicLogger(c.env.Err, kgo.LogLevelInfo, nil)
	default:
		return nil
	}
}

// Client makes a client and asks a broker for its metadata, so that an error
// about the connection comes first and is this function's. The caller closes it.
func (c *Connection) Client(ctx context.Context, more ...kgo.Opt) (*kgo.Client, error) {
	opts, err := c.Options()
	if err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(slices.Concat(opts, more)...)
	if err != nil {
		return nil, AsUsage(err)
	}
	err = c.ping(ctx, client)
	if err == nil {
		err = reachAdvertised(ctx, client)
	}
	if err != nil {
		client.Close()
		return nil, c.Explain(err)
	}
	return client, nil
}

// Direct makes a client for one node that the cluster has named, such as a controller, with
// what else the person said of the connection. The caller closes it.
func (c *Connection) Direct(address string) (*kgo.Client, error) {
	opts, err := c.Options()
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(append(opts, kgo.SeedBrokers(address))...)
}

// ping asks a broker for its metadata. An HTTP server would wait for the end of a line
// as long as the client for an answer: where there is none, it is asked in its language. A node
// that starts takes connections, too, and answers when it is ready: the person is told meanwhile.
func (c *Connection) ping(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	probe := time.AfterFunc(silence, func() {
		for _, seed := range c.resolved.seeds {
			if c.resolved.tls == nil && speaksHTTP(ctx, seed) {
				cancel(&httpError{seed})
			}
		}
	})
	defer probe.Stop()
	// The client waits for a connection's first answer whatever becomes of ctx: closing
	// it, as the caller does after an error, ends that.
	answer := make(chan error, 1)
	go func() { answer <- client.Ping(ctx) }()
	long := time.After(longSilence)
	for {
		select {
		case err := <-answer:
			if closed := (*kgo.ErrFirstReadEOF)(nil); errors.As(err, &closed) && atController(ctx, client) {
				return &controllerError{strings.Join(c.resolved.seeds, ",")}
			}
			return err
		case <-long:
			c.env.Notef("moldau: no answer from %s yet. A node that starts may wait for a majority of the controllers: its log and /readyz say so", c.address())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// controllerError says that controllers listen where a broker should: they close the connection
// of whoever asks them for metadata.
type controllerError struct{ address string }

func (e *controllerError) Error() string {
	return e.address + " is a controller's listener, not a broker's"
}

// atController asks the first addresses what they serve.
func atController(ctx context.Context, client *kgo.Client) bool {
	for _, seed := range client.SeedBrokers() {
		answer, err := seed.Request(ctx, introduction())
		if versions, ok := answer.(*kmsg.ApiVersionsResponse); err == nil && ok && len(versions.ApiKeys) > 0 {
			return !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == int16(kmsg.Metadata) })
		}
	}
	return false
}

// introduction asks a broker what it serves. Without a name it would not be valid, and count as an
// error there.
func introduction() kmsg.Request {
	who := kmsg.NewPtrApiVersionsRequest()
	who.ClientSoftwareName, who.ClientSoftwareVersion = softwareName, softwareVersion
	return who
}

// silence is how long a broker may take for its first answer before it may be none, longSilence
// before a person wonders.
const silence, longSilence = time.Second, 3 * time.Second

// httpError says that an HTTP server listens where a broker should.
type httpError struct{ address string }

func (e *httpError) Error() string { return e.address + " speaks HTTP, not Kafka's protocol" }

func speaksHTTP(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // Only asked.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	const greeting = "HTTP/"
	answer := make([]byte, len(greeting))
	_, _ = io.WriteString(conn, "HEAD / HTTP/1.0\r\n\r\n") // The read tells.
	_, err = io.ReadFull(conn, answer)
	return err == nil && string(answer) == greeting
}

// reachAdvertised asks a broker at the address that it advertises: if none of the
// first ones can be reached there, the client would try for a minute.
func reachAdvertised(ctx context.Context, client *kgo.Client) error {
	const enough = 3
	brokers := client.DiscoveredBrokers()
	var err error
	for _, broker := range brokers[:min(enough, len(brokers))] {
		if _, err = broker.Request(ctx, introduction()); err == nil {
			return nil
		}
	}
	return err
}

// Admin makes a client for administration. The caller closes it.
func (c *Connection) Admin(ctx context.Context, more ...kgo.Opt) (*kadm.Client, error) {
	client, err := c.Client(ctx, more...)
	if err != nil {
		return nil, err
	}
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(min(c.resolved.requestTimeout.Milliseconds(), 1<<31-1)))
	return admin, nil
}

// settings resolves the properties once.
func (c *Connection) settings() (*settings, error) {
	if c.resolved != nil {
		return c.resolved, nil
	}
	values, err := c.readProperties()
	if err != nil {
		return nil, err
	}
	s := &settings{values: values, clientID: "moldau", requestTimeout: 30 * time.Second, apiTimeout: time.Minute, dialTimeout: 10 * time.Second}
	for _, key := range sortedKeys(values) {
		if err := c.set(s, key, values[key]); err != nil {
			return nil, err
		}
	}
	list, _ := c.brokerList()
	if c.verbosity > 0 {
		c.env.Notef("bootstrap servers: %s", list)
	}
	for seed := range strings.SplitSeq(list, ",") {
		if _, address, ok := strings.Cut(seed, "://"); ok { // As in listeners; Java's clients take that, too.
			seed = strings.TrimSuffix(address, "/")
		}
		c.checkSeed(seed)
		s.seeds = append(s.seeds, seed)
	}
	if err := s.security.resolve(s); err != nil {
		return nil, AsUsage(err)
	}
	if s.security.credentials, err = s.security.login(values, c.env); err != nil {
		return nil, AsUsage(err)
	}
	c.resolved = s
	return s, nil
}

// checkSeed tells of a host that stands for all addresses of a machine. A connection to it ends
// up on this one, as far as the system lets it.
func (c *Connection) checkSeed(seed string) {
	host, port, err := net.SplitHostPort(seed)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		c.env.Notef("%s is where a broker listens, and no address to connect to: localhost:%s is this machine", seed, port)
	}
}

func (c *Connection) set(s *settings, key, value string) error {
	for _, p := range c.properties() {
		if p.Name != key {
			continue
		}
		if p.set != nil {
			if err := p.set(s, value); err != nil {
				return Usagef("%s=%s: %w", key, value, err)
			}
		}
		if p.Options != nil {
			opts, err := p.Options(value)
			if err != nil {
				return Usagef("%s=%s: %w", key, value, err)
			}
			s.more = append(s.more, opts...)
		}
		return nil
	}
	hint, ok := c.correction(key)
	if !ok {
		hint = c.listing()
	}
	return WithHint(Usagef("unknown client property %s", key), "%s", hint)
}

// propertyNames returns the sorted names of the properties that the command knows.
func (c *Connection) propertyNames() []string {
	names := make([]string, len(c.properties()))
	for i, p := range c.properties() {
		names[i] = p.Name
	}
	slices.Sort(names)
	return names
}

// listing names the properties, for messages.
func (c *Connection) listing() string {
	return "the properties are " + strings.Join(c.propertyNames(), ", ")
}

// dialContext is the signature of a dialer.
type dialContext = func(ctx context.Context, network, address string) (net.Conn, error)
