package admin

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/acl"
)

// defaultRequestTimeout is the default of Options.RequestTimeout, and of request.timeout.ms in Kafka's clients.
const defaultRequestTimeout = 30 * time.Second

// Options configures a Client. The zero value is valid.
type Options struct {
	// RequestTimeout is the timeout that requests pass to the broker. It also limits how long an operation waits for a
	// coordinator that is not ready. The default is 30 seconds.
	RequestTimeout time.Duration
	// NoTopicWait makes operations on topics return as soon as the controller has responded. By default they wait
	// until the brokers' metadata shows the change, so that the next operation can rely on it.
	NoTopicWait bool
	// Allowed, if not nil, reports whether the ACLs allow the user to perform op on a resource. The Client uses it to
	// skip optional requests that the cluster would deny. Otherwise every automatic refresh of the web console would
	// add denials to the audit log.
	Allowed func(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) bool
	// OnProgress, if not nil, receives a one-line status while an operation waits for the cluster. It receives an
	// empty status when the wait ends.
	OnProgress func(status string)
	// OnWarning, if not nil, receives messages about conditions that do not make the operation fail.
	OnWarning func(message string)
	// Dial, if not nil, returns a new client for the controller listener at address. AddVoter needs it if the
	// request has no endpoints, and closes the client after use.
	Dial func(address string) (*kgo.Client, error)
	// NewClient returns a new client of the same user with additional options. Redrive and CancelDelayed need it to
	// produce records, and close the client after use.
	NewClient func(...kgo.Opt) (*kgo.Client, error)
	// Now returns the current time. The default is time.Now.
	Now func() time.Time
}

// Client runs administrative operations on a Kafka cluster. It is cheap to create. It is safe for concurrent use if
// the callbacks in its Options are.
type Client struct {
	kgo  *kgo.Client
	kadm uncachedClient
	opts Options

	metadataWaitTimedOut atomic.Bool                // See awaitMetadataOffset.
	mirrorBroker         atomic.Pointer[kgo.Broker] // See callMirror.
}

// New returns a Client that sends its requests through kafkaClient, and therefore acts as that client's user. The
// caller remains responsible for closing kafkaClient.
func New(kafkaClient *kgo.Client, opts Options) *Client {
	if opts.RequestTimeout == 0 {
		opts.RequestTimeout = defaultRequestTimeout
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	cl := &Client{kgo: kafkaClient, kadm: uncachedClient{kadm.NewClient(kafkaClient), kafkaClient}, opts: opts}
	cl.kadm.SetTimeoutMillis(cl.timeoutMillis())
	return cl
}

func (cl *Client) timeoutMillis() int32 {
	return int32(min(cl.opts.RequestTimeout.Milliseconds(), math.MaxInt32))
}

// isAllowed reports whether the user has the permission for an optional request. See Options.Allowed.
func (cl *Client) isAllowed(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) bool {
	return cl.opts.Allowed == nil || cl.opts.Allowed(ctx, kind, name, op)
}

func (cl *Client) mayDescribeCluster(ctx context.Context) bool {
	return cl.isAllowed(ctx, kmsg.ACLResourceTypeCluster, acl.ClusterName, kmsg.ACLOperationDescribe)
}

func (cl *Client) warnf(format string, args ...any) {
	if cl.opts.OnWarning != nil {
		cl.opts.OnWarning(fmt.Sprintf(format, args...))
	}
}

func (cl *Client) progressf(format string, args ...any) {
	if cl.opts.OnProgress != nil {
		cl.opts.OnProgress(fmt.Sprintf(format, args...))
	}
}

func (cl *Client) progressDone() { cl.progressf("") }

// StatusFailed is the Status of an item for which the operation failed.
const StatusFailed = "failed"

// Plan lists the changes that a destructive operation would make. For example, PlanDeleteTopics creates a plan without
// changing the cluster. The caller can show the items, ask for confirmation, and then pass the plan to DeleteTopics.
// That method updates the items in place with the actual outcome. Failed items stay marked as failed, so a retry needs
// a new plan.
type Plan[T any] struct {
	// Items has one entry for each planned change. It is not nil.
	Items []T

	failed failures
}

// Err returns an ErrPartial error that lists the items of the plan that have failed so far, such as names that do not
// exist. It returns nil if no item has failed.
func (p *Plan[T]) Err() error { return p.failed.partialError() }
