//go:build synctests

package nodes

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

// ownership tracks which group member owns each partition, according to the clients' rebalance callbacks.
type ownership struct {
	*cluster
	partitions int

	mu     sync.Mutex
	owners map[int32]string
}

func newOwnership(t *testing.T, partitions int) *ownership {
	c := startCluster(t, layout{roles: "cbbb", logDirs: 1, latency: time.Millisecond})
	_, err := c.admin.CreateTopic(c.ctx, int32(partitions), 3, nil, "wide")
	c.must(err)
	return &ownership{cluster: c, partitions: partitions, owners: map[int32]string{}}
}

// failOver kills the group coordinator during a rebalance and restarts it two seconds later. It waits until the cluster
// has recovered and the given condition holds.
func (o *ownership) failOver(then condition) {
	time.Sleep(100 * time.Millisecond)
	old := o.leader(kafka.ConsumerOffsetsTopic, 0)
	old.kill()
	time.Sleep(2 * time.Second)
	old.release()
	o.await(recovered...)
	o.await(then)
}

func (o *ownership) newMember(name string, opts ...kgo.Opt) *kgo.Client {
	each := func(f func(partition int32)) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			o.mu.Lock()
			defer o.mu.Unlock()
			for _, p := range topics["wide"] {
				f(p)
			}
		}
	}
	release := each(func(p int32) {
		if o.owners[p] == name {
			delete(o.owners, p)
		}
	})
	return o.client(1, append([]kgo.Opt{
		kgo.ConsumerGroup(stableGroupID), kgo.ConsumeTopics("wide"), kgo.DisableAutoCommit(),
		kgo.OnPartitionsRevoked(release), kgo.OnPartitionsLost(release),
		kgo.SessionTimeout(10 * time.Second), kgo.HeartbeatInterval(time.Second),
		kgo.OnPartitionsAssigned(each(func(p int32) {
			if other, ok := o.owners[p]; ok && other != name {
				o.check(fmt.Errorf("%s is assigned partition %d, which %s still owns", name, p, other))
			}
			o.owners[p] = name
		})),
	}, opts...)...)
}

// balanced returns a condition that holds when a stable group of the given type has spread all partitions evenly.
func (o *ownership) balanced(groupType string, members int) condition {
	return func(*cluster) error {
		list := kmsg.ListGroupsRequest{StatesFilter: []string{"Stable"}, TypesFilter: []string{groupType}}
		if resp, err := list.RequestWith(o.ctx, o.operator); err != nil || len(resp.Groups) != 1 {
			return fmt.Errorf("there is no stable %s group: %w", groupType, err)
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		counts := map[string]int{}
		for _, name := range o.owners {
			counts[name]++
		}
		for p := range int32(o.partitions) {
			if counts[o.owners[p]] != o.partitions/members {
				return fmt.Errorf("the assignment is unbalanced: %v", o.owners)
			}
		}
		return nil
	}
}

func TestGroupMigratesBetweenProtocolsDuringCoordinatorFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newOwnership(t, 12)
		o.newMember("classic 1")
		o.newMember("classic 2")
		o.await(o.balanced("classic", 2))
		named := o.newMember("by name", kgo.ServerSideBalancer())
		o.failOver(o.balanced("consumer", 3))
		matched := o.newMember("by pattern", kgo.ServerSideBalancer(), kgo.ConsumeTopics("wi.e"), kgo.ConsumeRegex())
		o.failOver(o.balanced("consumer", 4))
		named.LeaveGroup()
		o.failOver(o.balanced("consumer", 3))
		matched.LeaveGroup()
		o.failOver(o.balanced("classic", 2))
	})
}

var stormMembers = flag.Int("members", 40, "group size in TestMassJoinAndLeaveDuringCoordinatorFailover; must be even")

func TestMassJoinAndLeaveDuringCoordinatorFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := *stormMembers
		o := newOwnership(t, n)
		members := []*kgo.Client{o.newMember("first", kgo.ServerSideBalancer())}
		o.await(o.balanced("consumer", 1))
		for i := 1; i < n; i++ {
			members = append(members, o.newMember(fmt.Sprint(i), kgo.ServerSideBalancer()))
		}
		o.failOver(o.balanced("consumer", n))
		for _, m := range members[:n/2] {
			o.running.Go(m.LeaveGroup)
		}
		o.failOver(o.balanced("consumer", n/2))
	})
}
