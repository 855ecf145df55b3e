package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

// DamagedReplica describes the damage in one segment file of a replica, and the state of its repair.
type DamagedReplica struct {
	Broker int32 `json:"broker"`
	scrubtag.Damage
}

// OffsetsText formats the affected offsets, for example as "17, 120-139".
func (d *DamagedReplica) OffsetsText() string {
	var ranges []string
	for _, r := range d.Offsets {
		if r.First == r.Last {
			ranges = append(ranges, fmt.Sprint(r.First))
		} else {
			ranges = append(ranges, fmt.Sprintf("%d-%d", r.First, r.Last))
		}
	}
	return strings.Join(ranges, ", ")
}

// DamagedReplicas returns the damage that the brokers have found and not repaired yet, sorted by topic, partition and
// broker. It requires the DESCRIBE permission on the cluster. Brokers that do not respond are partial failures. Brokers
// without a scrub, such as Apache Kafka's, report nothing.
func (cl *Client) DamagedReplicas(ctx context.Context) (_ []DamagedReplica, err error) {
	defer convertError(&err)
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	statuses, failed := cl.askScrubbers(ctx, brokers.NodeIDs(), readScrubStatus)
	if len(failed) > 0 && len(failed) == len(brokers) {
		return nil, firstError(nil, failed)
	}
	return listDamage(statuses, func(s scrubtag.Status) []scrubtag.Damage { return s.Damaged }), failed.partialError()
}

// askScrubbers calls ask for all given brokers concurrently. The result has no entry for a broker without a scrub.
func (cl *Client) askScrubbers(
	ctx context.Context, brokers []int32, ask func(context.Context, kmsg.Requestor) (*kmsg.Tags, error),
) (statuses map[int32]scrubtag.Status, failed failures) {
	tags := make([]*kmsg.Tags, len(brokers))
	errs := make([]error, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() { tags[i], errs[i] = ask(ctx, cl.kgo.Broker(int(id))) })
	}
	wg.Wait()
	statuses = map[int32]scrubtag.Status{}
	for i, id := range brokers {
		if errs[i] != nil {
			failed.add(client.ExplainError(errs[i], ""), "scrub of broker %d", id)
		} else if status, ok := scrubtag.Get[scrubtag.Status](tags[i]); ok {
			statuses[id] = status
		}
	}
	return statuses, failed
}

// readScrubStatus returns the tagged fields that hold a broker's scrubtag.Status.
func readScrubStatus(ctx context.Context, broker kmsg.Requestor) (*kmsg.Tags, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
	scrubtag.Put(&req.UnknownTags, scrubtag.Query{})
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	return &resp.UnknownTags, kerr.ErrorForCode(resp.ErrorCode)
}

// listDamage returns the selected damage of all brokers, sorted by topic, partition, broker and file.
func listDamage(statuses map[int32]scrubtag.Status, selected func(scrubtag.Status) []scrubtag.Damage) []DamagedReplica {
	all := []DamagedReplica{}
	for broker, status := range statuses {
		for _, d := range selected(status) {
			all = append(all, DamagedReplica{Broker: broker, Damage: d})
		}
	}
	slices.SortFunc(all, func(a, b DamagedReplica) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition),
			cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.File, b.File))
	})
	return all
}
