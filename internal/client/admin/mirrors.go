package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// PutMirror creates a mirror or replaces its definition. The brokers first connect to the source.
func (cl *Client) PutMirror(ctx context.Context, args mirrortag.PutArgs) (err error) {
	defer convertError(&err)
	if err := args.Spec.Validate(); err != nil {
		return invalidf("%w", err)
	}
	_, err = callMirror(ctx, cl, mirrortag.Put, args)
	if errors.Is(err, kerr.DuplicateResource) {
		return withHint(&Error{Kind: ErrAlreadyExists, Err: err}, "'moldau mirrors alter %s' changes it",
			args.Spec.Name)
	}
	if err == nil && !args.ValidateOnly {
		cl.awaitLaggingBrokers(ctx)
	}
	return err
}

// ChangedMirrorProperties returns the keys of spec.Source whose values differ from those of the stored mirror. It also
// compares the secrets, and therefore needs the permission to alter the cluster.
func (cl *Client) ChangedMirrorProperties(ctx context.Context, spec mirrortag.Spec) (_ []string, err error) {
	defer convertError(&err)
	return callMirror(ctx, cl, mirrortag.ChangedProperties, spec)
}

// ListMirrors returns the mirrors that the user may describe, sorted by name. Of their partitions, it returns only
// those that are halted. The error matches rpc.ErrUnsupported if the cluster cannot have mirrors.
func (cl *Client) ListMirrors(ctx context.Context) (_ []mirrortag.Mirror, err error) {
	defer convertError(&err)
	mirrors, err := callMirror(ctx, cl, mirrortag.Describe, mirrortag.DescribeArgs{})
	if err != nil {
		return nil, err
	}
	return nonNil(mirrors), nil
}

// DescribeMirror returns the status of one mirror.
func (cl *Client) DescribeMirror(ctx context.Context, args mirrortag.DescribeArgs) (_ *mirrortag.Mirror, err error) {
	defer convertError(&err)
	mirrors, err := callMirror(ctx, cl, mirrortag.Describe, args)
	if err != nil {
		return nil, err
	}
	if len(mirrors) == 0 || mirrors[0].Spec.Name != args.Mirror {
		return nil, unknownName("mirror", args.Mirror, nil)
	}
	return &mirrors[0], nil
}

// DeleteMirror deletes a mirror and keeps its topics. It fails while one of them is read-only.
func (cl *Client) DeleteMirror(ctx context.Context, name string) (err error) {
	defer convertError(&err)
	if _, err = callMirror(ctx, cl, mirrortag.Delete, mirrortag.Selection{Mirror: name}); err == nil {
		cl.awaitLaggingBrokers(ctx)
	}
	return err
}

// slowMirrorChange is the time after which a wait for the state of topics shows their errors and polls less often.
const slowMirrorChange = 3 * time.Second

// awaitMirrorState waits until the selected topics have a state on all brokers, or until ctx ends.
func (cl *Client) awaitMirrorState(ctx context.Context, sel mirrortag.Selection, state mirrortag.State) error {
	defer cl.progressDone()
	for start := cl.opts.Now(); ; {
		// A topic that is copied again does not exist for a moment, so the call must not name it.
		whole := mirrortag.Selection{Mirror: sel.Mirror}
		m, err := cl.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: whole})
		if err != nil {
			return err
		}
		pending, reason := topicsNotInState(m, sel.Topics, state)
		if len(pending) == 0 {
			cl.awaitLaggingBrokers(ctx)
			return nil
		}
		status, delay := fmt.Sprintf("waiting for %s to be %s", human.Count(len(pending), "topic"), state), pollInterval
		if cl.opts.Now().Sub(start) > slowMirrorChange {
			status, delay = status+": "+cmp.Or(reason, someOf(pending)), 5*pollInterval
		}
		cl.progressf("%s", status)
		if err := pause.For(ctx, delay); err != nil {
			return err
		}
	}
}

// topicsNotInState returns the named topics that lack a state, and the first of their errors. If names is empty, it
// checks all topics of the mirror.
func topicsNotInState(m *mirrortag.Mirror, names []string, state mirrortag.State) (pending []string, reason string) {
	topics := mirrorTopicsByName(m)
	if len(names) == 0 {
		names = sorts.SortedKeys(topics)
	}
	for _, name := range names {
		// A topic outside the mirror is writable, like one that is stopped.
		if t := topics[name]; cmp.Or(t.State, mirrortag.Stopped) != state {
			pending = append(pending, name)
			if reason == "" && t.Error != "" {
				reason = name + ": " + t.Error
			}
		}
	}
	for _, p := range m.Sync.Problems {
		if reason == "" && slices.Contains(pending, p.Topic) {
			reason = p.Message
		}
	}
	return pending, reason
}

func mirrorTopicsByName(m *mirrortag.Mirror) map[string]mirrortag.Topic {
	topics := make(map[string]mirrortag.Topic, len(m.Topics))
	for _, t := range m.Topics {
		topics[t.Name] = t
	}
	return topics
}

// maxExamples is the number of items that a message about a mirror names.
const maxExamples = 3

// someOf joins the first items, and counts the others.
func someOf(items []string) string {
	if len(items) <= maxExamples {
		return strings.Join(items, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(items[:maxExamples], ", "), len(items)-maxExamples)
}

func partitionName(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}

// sourceCall is a call during which the broker waits for the source of a mirror. Because it is a kmsg.TimeoutRequest,
// franz-go waits longer for the response, and does not use the connection for quick requests.
type sourceCall struct{ *kmsg.DescribeClusterRequest }

var _ kmsg.TimeoutRequest = sourceCall{}

// Timeout returns the additional time for the response in milliseconds.
func (sourceCall) Timeout() int32 { return int32(defaultRequestTimeout.Milliseconds()) }

// callMirror runs a method of package mirrortag, and retries temporary errors until the request timeout. The Client
// keeps to one broker until that broker fails, so that each call sees the changes of the earlier calls.
func callMirror[Args, Result any](
	ctx context.Context, cl *Client, method rpc.Method[Args, Result], args Args,
) (result Result, err error) {
	deadline := cl.opts.Now().Add(cl.opts.RequestTimeout)
	for retry := 0; ; retry++ {
		broker, err := cl.chooseMirrorBroker(ctx, retry)
		if err != nil && retry == 0 {
			return result, err // The address is probably wrong.
		}
		if err == nil {
			result, err = rpc.Call(ctx, mirrorSender(broker, method.Name), method, args)
		}
		if errors.Is(err, kerr.ClusterAuthorizationFailed) {
			return result, mirrorDeniedError(method.Name, args)
		}
		if !isTemporaryMirrorError(err) || cl.opts.Now().After(deadline) {
			return result, explainMirrorError(err)
		}
		cl.mirrorBroker.Store(nil)
		if err := (backoff.Policy{Min: pollInterval, Max: time.Second}).Wait(ctx, retry); err != nil {
			return result, err
		}
	}
}

// mirrorSender returns the Sender for a method of package mirrortag. It waits longer if the method contacts the source.
func mirrorSender(broker kmsg.Requestor, method string) rpc.Sender {
	switch method {
	case mirrortag.Put.Name, mirrortag.Sync.Name, mirrortag.Compare.Name, mirrortag.Uncopied.Name:
		return func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
			return broker.Request(ctx, sourceCall{req.(*kmsg.DescribeClusterRequest)})
		}
	}
	return broker.Request
}

// chooseMirrorBroker prefers the broker with the lowest ID, which coordinates the mirrors.
func (cl *Client) chooseMirrorBroker(ctx context.Context, retry int) (kmsg.Requestor, error) {
	if broker := cl.mirrorBroker.Load(); broker != nil {
		return broker, nil
	}
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil || len(brokers) == 0 {
		return cl.kgo, err
	}
	broker := cl.kgo.Broker(int(brokers[retry%len(brokers)].NodeID))
	cl.mirrorBroker.Store(broker)
	return broker, nil
}

func isTemporaryMirrorError(err error) bool {
	if rejection, ok := errors.AsType[*kafka.Error](err); ok {
		// An unknown topic is retriable for a producer, but here the user has named it.
		return kerr.IsRetriable(rejection.Code) && !errors.Is(rejection.Code, kerr.UnknownTopicOrPartition)
	}
	return err != nil && !errors.Is(err, rpc.ErrUnsupported) // The broker did not respond.
}

func explainMirrorError(err error) error {
	if rejection, ok := errors.AsType[*kafka.Error](err); ok {
		err = client.ExplainError(rejection.Code, rejection.Message)
		if plain, ok := errors.AsType[*client.KafkaError](err); ok && !errors.Is(kindOf(err), ErrUnauthorized) {
			// The message has its own advice, and the usual hint for the code is not about mirrors.
			err = &Error{Kind: kindOf(err), Err: plain}
		}
	}
	switch {
	case errors.Is(err, rpc.ErrUnsupported):
		return withHint(err, "connect to the Moldau cluster that receives the records, not to the source")
	case errors.Is(err, kerr.ResourceNotFound):
		return withHint(err, "a mirror belongs to the cluster that receives the records; "+
			"'moldau mirrors list' lists the mirrors of this cluster")
	}
	return err
}

// mirrorDeniedError names the permission that a call needs. The broker's message names only the request that carries
// the call.
func mirrorDeniedError(method string, args any) error {
	operation, mirror := "alter", ""
	switch args := args.(type) {
	case mirrortag.DescribeArgs:
		operation, mirror = "describe", args.Mirror
	case mirrortag.CompareArgs:
		if args.Spec == nil {
			mirror = args.Mirror
		}
	case mirrortag.StopArgs:
		mirror = args.Mirror
	case mirrortag.Selection:
		switch method {
		case mirrortag.Report.Name:
			operation, mirror = "describe", args.Mirror
		case mirrortag.Sync.Name, mirrortag.Uncopied.Name:
			mirror = args.Mirror
		}
	}
	resource, flag := "cluster", "--cluster"
	if mirror != "" {
		resource, flag = "mirror "+mirror, "--mirror "+human.ShellQuote(mirror)
	}
	err := client.ExplainError(kerr.ClusterAuthorizationFailed,
		fmt.Sprintf("the user needs the permission %s on the %s", strings.ToUpper(operation), resource))
	// The command has no single quotes, because callers would add the denied user's credentials to it.
	return withHint(err, `an administrator can grant it with "moldau acls allow USER %s %s"`, operation, flag)
}
