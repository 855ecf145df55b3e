// Package mirrors authorizes and audits the calls of package mirrortag, and passes them to package mirror.
package mirrors

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/mirror"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// Service is the part of mirror.Service that serves calls.
type Service interface {
	Put(context.Context, mirrortag.PutArgs) (struct{}, error)
	Delete(context.Context, mirrortag.Selection) (struct{}, error)
	Freeze(context.Context, mirrortag.Selection) (struct{}, error)
	Resume(context.Context, mirrortag.ResumeArgs) (struct{}, error)
	Stop(context.Context, mirrortag.StopArgs) (struct{}, error)
	Describe(context.Context, mirrortag.DescribeArgs, func(mirror string) bool) ([]mirrortag.Mirror, error)
	Report(context.Context, mirrortag.Selection) ([]mirrortag.Outcome, error)
	Sync(context.Context, mirrortag.Selection) (mirrortag.Readiness, error)
	Compare(context.Context, mirrortag.CompareArgs) ([]mirrortag.Difference, error)
	Uncopied(context.Context, mirrortag.Selection) ([]mirrortag.Problem, error)
	ChangedProperties(context.Context, mirrortag.Spec) ([]string, error)

	// Only other brokers call the remaining methods.
	LocalStatus(context.Context, mirror.StatusArgs) (mirror.BrokerStatus, error)
	LocalSync(context.Context, mirror.SyncArgs) (mirrortag.Readiness, error)
	LocalCompare(context.Context, mirror.CompareArgs) ([]mirror.Comparison, error)
	LocalGroups(context.Context, mirror.GroupsArgs) (mirror.Groups, error)
	ImportOffsets(context.Context, mirror.ImportArgs) (map[string]mirror.ImportFailure, error)
	LimitOffsets(context.Context, mirror.LimitArgs) (struct{}, error)
}

// Handlers serves the calls about mirrors.
type Handlers struct {
	Mirrors Service
	// Image returns metadata whose ACLs are enforced.
	Image func() *metadata.Image
	// Audit records the changes that a call has requested, and its result.
	Audit func(rc *request.Context, method string, details []string, err error)
}

// Calls returns the calls of clients and of other brokers.
func (h *Handlers) Calls() []rpc.Handler {
	s := h.Mirrors
	return []rpc.Handler{
		auditedCall(h, mirrortag.Put, s.Put, describePut),
		auditedCall(h, mirrortag.Delete, s.Delete, describeSelection),
		auditedCall(h, mirrortag.Freeze, s.Freeze, describeSelection),
		auditedCall(h, mirrortag.Resume, s.Resume, describeResume),
		rpc.Handle(mirrortag.Describe, h.describe),
		rpc.Handle(mirrortag.Sync, h.sync),
		rpc.Handle(mirrortag.Uncopied, h.uncopied),
		rpc.Handle(mirrortag.Stop, h.stop),
		rpc.Handle(mirrortag.Report, h.report),
		rpc.Handle(mirrortag.Compare, h.compare),
		cluster.BlockingCall(mirrortag.ChangedProperties, s.ChangedProperties),
		cluster.BlockingCall(mirror.LocalStatus, s.LocalStatus),
		cluster.BlockingCall(mirror.LocalSync, s.LocalSync),
		cluster.BlockingCall(mirror.LocalCompare, s.LocalCompare),
		cluster.BlockingCall(mirror.ImportOffsets, s.ImportOffsets),
		cluster.BlockingCall(mirror.LocalGroups, s.LocalGroups),
		cluster.BlockingCall(mirror.LimitOffsets, s.LimitOffsets),
	}
}

// auditedCall returns a call that writes one line to the audit trail for each result of details.
func auditedCall[Args any](
	h *Handlers, method rpc.Method[Args, struct{}], run func(context.Context, Args) (struct{}, error),
	details func(Args) []string,
) rpc.Handler {
	return rpc.Handle(method, func(ctx context.Context, rc *request.Context, args Args) (struct{}, error) {
		var err error
		rc.Wait(func() { _, err = run(ctx, args) })
		h.Audit(rc, method.Name, details(args), err)
		return struct{}{}, err
	})
}

func describePut(args mirrortag.PutArgs) []string {
	if args.ValidateOnly {
		return nil
	}
	return []string{fmt.Sprintf("mirror %s from %s", args.Spec.Name, args.Spec.Source["bootstrap.servers"])}
}

func describeSelection(s mirrortag.Selection) (details []string) {
	if len(s.Topics) == 0 {
		return []string{"mirror " + s.Mirror}
	}
	for _, topic := range slices.Compact(sorts.Sorted(slices.Values(s.Topics))) {
		details = append(details, fmt.Sprintf("topic %s of mirror %s", topic, s.Mirror))
	}
	return details
}

func describeStop(args mirrortag.StopArgs) []string {
	details := describeSelection(args.Selection)
	if args.KeepRecords {
		for i := range details {
			details[i] += ", with unlimited retention"
		}
	}
	return details
}

func describeResume(args mirrortag.ResumeArgs) (details []string) {
	for _, d := range args.Topics {
		var discarded int64
		for _, p := range d.Partitions {
			discarded += p.End - p.Common
		}
		details = append(details,
			fmt.Sprintf("topic %s of mirror %s, discarding %d offsets", d.Topic, args.Mirror, discarded))
	}
	return details
}

// resourceFor returns the resource whose ACLs decide about an operation on a mirror. The mirror's own resource counts
// only if an ACL covers it, because allow.everyone.if.no.acl.found would otherwise let everyone fail over.
func (h *Handlers) resourceFor(rc *request.Context, op kmsg.ACLOperation, name string) request.Resource {
	own := request.Resource{Type: kmsg.ACLResourceTypeCluster, Name: acl.MirrorName(name)}
	if !rc.Allows(op, request.Cluster) && rc.Allows(op, own) {
		for r := range h.Image().ACLs() {
			b := r.Binding()
			isPrefix := b.PatternType == acl.Prefixed && strings.HasPrefix(own.Name, b.Name)
			if b.Type == own.Type && (b.Name == own.Name || isPrefix) {
				return own
			}
		}
	}
	return request.Cluster
}

func (h *Handlers) authorize(rc *request.Context, op kmsg.ACLOperation, mirror string) error {
	return rc.Authorize(op, h.resourceFor(rc, op, mirror))
}

func (h *Handlers) allows(rc *request.Context, op kmsg.ACLOperation, mirror string) bool {
	return rc.Allows(op, h.resourceFor(rc, op, mirror))
}

// hider returns a function that reports whether the name of a topic or a group must be hidden from the client. A client
// that may fail over a mirror sees all of it, because it must learn what that loses.
func (h *Handlers) hider(rc *request.Context, mirror string) func(request.Resource) bool {
	seesAll := h.allows(rc, kmsg.ACLOperationAlter, mirror)
	return func(r request.Resource) bool {
		return !seesAll && r.Name != "" && !rc.Allows(kmsg.ACLOperationDescribe, r)
	}
}

func (h *Handlers) describe(
	ctx context.Context, rc *request.Context, args mirrortag.DescribeArgs,
) (all []mirrortag.Mirror, err error) {
	isVisible := func(mirror string) bool { return h.allows(rc, kmsg.ACLOperationDescribe, mirror) }
	if args.Mirror != "" {
		if err := h.authorize(rc, kmsg.ACLOperationDescribe, args.Mirror); err != nil {
			return nil, err
		}
	} else if !isVisible("") && !slices.ContainsFunc(h.Image().MirrorNames(), isVisible) {
		return []mirrortag.Mirror{}, nil
	}
	rc.Wait(func() { all, err = h.Mirrors.Describe(ctx, args, isVisible) })
	for i := range all {
		m, hides := &all[i], h.hider(rc, all[i].Spec.Name)
		m.Topics = slices.DeleteFunc(m.Topics, func(t mirrortag.Topic) bool { return hides(request.Topic(t.Name)) })
		hideNames(m, func(t string) bool { return hides(request.Topic(t)) },
			func(g string) bool { return hides(request.Group(g)) })
	}
	return all, err
}

// hideNames removes topics and groups from the patterns and from the sync status of a mirror. A pattern counts as a
// name, because it often is one.
func hideNames(m *mirrortag.Mirror, hidesTopic, hidesGroup func(string) bool) {
	var hidden []string
	mask := func(patterns []string, hides func(string) bool) {
		for i, pattern := range patterns {
			if hides(strings.ReplaceAll(pattern, `\.`, ".")) {
				hidden = append(hidden, strconv.Quote(pattern))
				patterns[i] = mirrortag.Hidden
			}
		}
	}
	mask(m.Spec.Topics.Include, hidesTopic)
	mask(m.Spec.Topics.Exclude, hidesTopic)
	mask(m.Spec.Groups.Include, hidesGroup)
	mask(m.Spec.Groups.Exclude, hidesGroup)
	m.Sync.Problems = slices.DeleteFunc(slices.Clone(m.Sync.Problems), func(p mirrortag.Problem) bool {
		quotes := func(pattern string) bool { return strings.Contains(p.Message, pattern) }
		return hidesTopic(p.Topic) || hidesGroup(p.Group) || slices.ContainsFunc(hidden, quotes)
	})
	if u := m.Sync.Unselected; u != nil {
		m.Sync.Unselected = &mirrortag.Unselected{
			Topics: slices.DeleteFunc(slices.Clone(u.Topics), hidesTopic),
			Groups: slices.DeleteFunc(slices.Clone(u.Groups), hidesGroup),
		}
	}
}

func (h *Handlers) report(
	ctx context.Context, rc *request.Context, args mirrortag.Selection,
) (all []mirrortag.Outcome, err error) {
	if err := h.authorize(rc, kmsg.ACLOperationDescribe, args.Mirror); err != nil {
		return nil, err
	}
	hides := h.hider(rc, args.Mirror)
	for _, topic := range args.Topics {
		if hides(request.Topic(topic)) {
			return nil, rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(topic))
		}
	}
	rc.Wait(func() { all, err = h.Mirrors.Report(ctx, args) })
	all = slices.DeleteFunc(all, func(o mirrortag.Outcome) bool { return hides(request.Topic(o.Topic)) })
	for _, o := range all {
		for _, t := range o.Aborted {
			for i, partition := range t.CommittedIn {
				if hides(request.Topic(partition[:strings.LastIndexByte(partition, '-')])) {
					t.CommittedIn[i] = mirrortag.Hidden
				}
			}
		}
	}
	return all, err
}

func (h *Handlers) sync(
	ctx context.Context, rc *request.Context, args mirrortag.Selection,
) (r mirrortag.Readiness, err error) {
	if err = h.authorize(rc, kmsg.ACLOperationAlter, args.Mirror); err == nil {
		rc.Wait(func() { r, err = h.Mirrors.Sync(ctx, args) })
	}
	return r, err
}

func (h *Handlers) uncopied(
	ctx context.Context, rc *request.Context, args mirrortag.Selection,
) (all []mirrortag.Problem, err error) {
	if err = h.authorize(rc, kmsg.ACLOperationAlter, args.Mirror); err == nil {
		rc.Wait(func() { all, err = h.Mirrors.Uncopied(ctx, args) })
	}
	return all, err
}

func (h *Handlers) stop(ctx context.Context, rc *request.Context, args mirrortag.StopArgs) (_ struct{}, err error) {
	if err = h.authorize(rc, kmsg.ACLOperationAlter, args.Mirror); err == nil {
		rc.Wait(func() { _, err = h.Mirrors.Stop(ctx, args) })
		// A call with an unknown topic has no effect, whatever its error says.
		image := h.Image()
		if err == nil || !slices.ContainsFunc(args.Topics, func(name string) bool { return image.Topic(name) == nil }) {
			h.Audit(rc, mirrortag.Stop.Name, describeStop(args), err)
		}
	}
	return struct{}{}, err
}

func (h *Handlers) compare(
	ctx context.Context, rc *request.Context, args mirrortag.CompareArgs,
) (all []mirrortag.Difference, err error) {
	if args.Spec != nil {
		err = rc.Authorize(kmsg.ACLOperationAlter, request.Cluster)
	} else {
		err = h.authorize(rc, kmsg.ACLOperationAlter, args.Mirror)
	}
	if err == nil {
		rc.Wait(func() { all, err = h.Mirrors.Compare(ctx, args) })
	}
	if rc.Allows(kmsg.ACLOperationAlter, request.Cluster) {
		return all, err
	}
	return slices.DeleteFunc(all, func(d mirrortag.Difference) bool {
		return h.Image().MirroredTopic(d.Topic).Mirror != args.Mirror
	}), err
}
