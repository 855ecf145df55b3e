package records

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/queueheader"
)

const expiresAfterFlag = "expires-after"

// schedule holds the flags of 'moldau produce' for delayed delivery and expiry.
type schedule struct {
	// ms holds the times and durations of the given flags in milliseconds, by flag name.
	ms map[string]int64
	// delayTopic receives the records, if they are delayed.
	delayTopic string
}

func (s *schedule) addFlags(cmd *cobra.Command) {
	s.ms = map[string]int64{}
	add := func(name string, parse func([]byte) (int64, error), usage string) {
		text := cmd.Flags().String(name, "", usage)
		cmdline.Check(cmd, func([]string) (err error) {
			if *text == "" {
				return nil
			}
			if s.ms[name], err = parse([]byte(*text)); err != nil {
				return cmdline.Usagef("--%s: %w", name, err)
			}
			return nil
		})
	}
	add(queueheader.DeliverAt, queueheader.ParseTime, "deliver the records at a `time` such as 2027-03-01T09:00:00Z")
	add(queueheader.DeliverAfter, queueheader.ParseDelay, "deliver the records after a `delay` such as 30s or 7d")
	add(queueheader.ExpiresAt, queueheader.ParseTime, "make share groups skip the records from this `time` on")
	add(expiresAfterFlag, queueheader.ParseDelay, "like --expires-at, for a `duration` after each record is due")
	cmdline.Excludes(cmd, queueheader.DeliverAt, queueheader.DeliverAfter)
	cmdline.Excludes(cmd, queueheader.ExpiresAt, expiresAfterFlag)
	for _, flag := range []string{"timestamp", "create", "tombstone"} {
		cmdline.Excludes(cmd, flag, queueheader.DeliverAt, queueheader.DeliverAfter)
	}
}

// prepare checks that the flags have an effect on a topic, and returns the topic that the records will finally reach.
func (s *schedule) prepare(ctx context.Context, env *cmdline.Env, client *kgo.Client, topic string) (string, error) {
	if len(s.ms) == 0 {
		return topic, nil
	}
	if topic == "" {
		return "", cmdline.Usagef("name a topic: the flags for delays and expiry apply to one topic")
	}
	_, hasDelay := s.ms[queueheader.DeliverAfter]
	if hasDelay || s.ms[queueheader.DeliverAt] != 0 {
		found, err := admin.New(client, admin.Options{}).FindDelayTopic(ctx, topic)
		s.delayTopic = found.Topic
		return found.Target, err
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
	}
	enablesExpiry := func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Value != nil &&
			(c.Name == "moldau.queue.enable" && *c.Value == "true" || c.Name == "moldau.delay.target" && *c.Value != "")
	}
	// A producer need not have the permission to describe the settings.
	switch resp, err := req.RequestWith(ctx, client); {
	case err != nil || len(resp.Resources) != 1 || resp.Resources[0].ErrorCode != 0:
		env.Notef("moldau: the records expire only if %s has moldau.queue.enable=true", topic)
	case !slices.ContainsFunc(resp.Resources[0].Configs, enablesExpiry):
		return "", cmdline.WithHint(cmdline.Usagef("topic %s ignores the expiry of records", topic),
			"'moldau topics alter %s -c moldau.queue.enable=true' enables it", topic)
	}
	return topic, nil
}

// apply adds the headers to a record.
func (s *schedule) apply(r *kgo.Record, now func() time.Time) {
	if len(s.ms) == 0 {
		return
	}
	set := func(name string, ms int64) {
		// Records can share their slice of headers.
		others := slices.DeleteFunc(slices.Clone(r.Headers), func(h kgo.RecordHeader) bool { return h.Key == name })
		r.Headers = slices.Concat(others, []kgo.RecordHeader{{Key: name, Value: strconv.AppendInt(nil, ms, 10)}})
	}
	for _, name := range []string{queueheader.DeliverAt, queueheader.DeliverAfter, queueheader.ExpiresAt} {
		if ms, ok := s.ms[name]; ok {
			set(name, ms)
		}
	}
	if lifetime, ok := s.ms[expiresAfterFlag]; ok {
		due := max(s.ms[queueheader.DeliverAt], now().UnixMilli()+s.ms[queueheader.DeliverAfter])
		set(queueheader.ExpiresAt, due+lifetime)
	}
}
