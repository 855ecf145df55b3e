package rest

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/service"
)

// consumer is an instance of v2: a member of its group, if it has subscribed, and a position in
// each of its partitions. It holds no records; each poll reads from the positions.
type consumer struct {
	proxy                   *proxy
	name                    consumerName
	format                  serde.Type
	reset                   string
	autoCommit, uncommitted bool
	minBytes, waitMs        int

	// turns takes from a request the channel that it closes when it has finished.
	turns chan (<-chan struct{})
	done  chan struct{}
	// slot is the instance's unit of consumers.slots. revoked is closed when another client has taken it.
	slot    *fair.Lease
	revoked chan struct{}

	// owner is the user at the address of the latest request, and conn is that user's connection. To change them, hold
	// both the turn and mu. To read them, hold either.
	owner *service.Identity
	conn  *browse.Conn

	// These belong to whoever has the turn.
	member  *kgo.Client        // Nil unless subscribed.
	quit    context.CancelFunc // Ends what member is doing.
	deleted bool
	// subscriber is the owner that created member. It is held because member cannot connect after it has ended.
	subscriber *service.Identity

	mu sync.Mutex // Guards the fields below, which rebalances change at any time.
	// positions has the assigned partitions.
	positions positions
	// revision counts the changes of the assignment.
	revision int
	// dirty says that positions have moved since they were committed.
	dirty bool
}

// positions are the next offsets to read, or unknown.
type positions = map[kafka.TopicPartition]int64

const unknown = -1

// leaveTimeout bounds the last commit and the farewell to the group.
const leaveTimeout = 5 * time.Second

// run gives out turns until the instance is deleted, idle for too long, or its owner is gone.
func (k *consumer) run() {
	for !k.deleted {
		select {
		case finished := <-k.turns:
			<-finished
			continue
		case <-time.After(k.proxy.host.Config.ConsumerInstanceTimeout):
		case <-k.owner.Context().Done():
		case <-k.revoked:
		}
		break
	}
	k.proxy.consumers.remove(k)
	close(k.done)
	k.leave()
	k.conn.Close()
	k.owner.Release()
}

// followCaller moves the instance to the address of a request. The cluster then checks host ACLs against that address
// and writes it to the audit trail. An instance cannot simply be bound to one address, because the address of a client
// behind a pool of proxies changes between requests.
//
// Some requests, such as a seek, change the instance without asking the cluster. The new address must therefore be
// allowed to read everything that the instance reads. The group membership keeps the address that subscribed, since
// a new member would cause a rebalance.
func (k *consumer) followCaller(c *call) error {
	if c.id.Addr == k.owner.Addr {
		return nil
	}
	if k.member != nil {
		if err := c.id.Authorize(c.ctx, kmsg.ACLResourceTypeGroup, k.name.group, kmsg.ACLOperationRead); err != nil {
			return err
		}
	}
	assigned, _ := k.snapshot()
	topics := each(sorted(assigned), func(id kafka.TopicPartition) string { return id.Topic })
	for _, topic := range slices.Compact(topics) {
		if err := c.id.Authorize(c.ctx, kmsg.ACLResourceTypeTopic, topic, kmsg.ACLOperationRead); err != nil {
			return err
		}
	}
	owner, err := k.owner.At(c.ctx, c.id.Addr) // A forwarded request has no credentials of its own.
	if err != nil {
		return err
	}
	conn, err := c.connectConsumer(owner)
	if err != nil {
		owner.Release()
		return err
	}
	defer k.owner.Release()
	defer k.conn.Close()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.owner, k.conn = owner, conn
	return nil
}

func (k *consumer) delete(c *call) (any, error) {
	k.deleted = true
	k.proxy.consumers.remove(k)
	return k.unsubscribe(c)
}

func (k *consumer) unsubscribe(c *call) (any, error) {
	ctx, cancel := context.WithTimeout(c.ctx, leaveTimeout)
	defer cancel()
	_ = k.commitDue(ctx, k.member) // As in Kafka's consumer: then the records come again.
	k.leave()
	return nil, nil
}

// leave returns all partitions up, and commits nothing: the last answer may not have arrived.
func (k *consumer) leave() {
	k.reassign(func(p positions) { clear(p) })
	if k.member != nil {
		ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		defer cancel()
		_ = k.member.LeaveGroupContext(ctx) // Else its session ends.
		k.quit()
		k.member.Close()
		k.subscriber.Release()
		k.member, k.subscriber = nil, nil
		k.reassign(func(p positions) { clear(p) })
	}
}

func (k *consumer) reassign(change func(positions)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.positions == nil {
		k.positions = positions{}
	}
	change(k.positions)
	k.revision++
}

func (k *consumer) snapshot() (positions, int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.positions), k.revision
}

// move sets positions, unless the assignment has changed since a snapshot.
func (k *consumer) move(revision int, to positions) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if revision != k.revision {
		return false
	}
	for id, offset := range to {
		k.dirty = k.dirty || k.positions[id] != offset
		k.positions[id] = offset
	}
	return true
}

var errOneWay = service.Errorf(40903, "Illegal state: a consumer has topics, a topic_pattern or assigned partitions, only one of them. DELETE its subscription to change the way")

func (k *consumer) subscribe(c *call) (any, error) {
	var body struct {
		Topics  []string `json:"topics"`
		Pattern string   `json:"topic_pattern"`
	}
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	if assigned, _ := k.snapshot(); len(body.Topics) > 0 && body.Pattern != "" || k.member == nil && len(assigned) > 0 {
		return nil, errOneWay
	}
	opts := []kgo.Opt{kgo.ConsumeTopics(body.Topics...)}
	if body.Pattern != "" {
		whole, err := saferegexp.WholeJava(body.Pattern)
		if err == nil {
			err = serde.CheckPattern(whole.String())
		}
		if err != nil {
			return nil, service.Errorf(http.StatusUnprocessableEntity, "topic_pattern is wrong: %v", err)
		}
		opts = []kgo.Opt{kgo.ConsumeTopics(whole.String()), kgo.ConsumeRegex()}
	}
	for _, topic := range body.Topics {
		if err := c.id.Authorize(c.ctx, kmsg.ACLResourceTypeTopic, topic, kmsg.ACLOperationRead); err != nil {
			return nil, err
		}
	}
	_, err := k.unsubscribe(c)
	if len(body.Topics) == 0 && body.Pattern == "" {
		return nil, err
	}
	if k.member, err = k.owner.NewClient(append(opts, k.membership()...)...); err != nil {
		return nil, err
	}
	k.subscriber = k.owner
	k.subscriber.Hold()
	return nil, nil
}

// membership are the options of a client that takes part in the group and fetches nothing.
func (k *consumer) membership() []kgo.Opt {
	follow := func(change func(positions, kafka.TopicPartition)) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			k.reassign(func(p positions) {
				for topic, numbers := range topics {
					for _, number := range numbers {
						change(p, kafka.TopicPartition{Topic: topic, Partition: number})
					}
				}
			})
		}
	}
	lose := follow(func(p positions, id kafka.TopicPartition) { delete(p, id) })
	var ctx context.Context
	ctx, k.quit = context.WithCancel(context.Background())
	return []kgo.Opt{
		kgo.WithContext(ctx), kgo.ConsumerGroup(k.name.group), kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer()), kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(time.Second), kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(15 * time.Second),
		kgo.AdjustFetchOffsetsFn(func(context.Context, map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			return nil, nil
		}),
		kgo.OnPartitionsAssigned(follow(func(p positions, id kafka.TopicPartition) { p[id] = unknown })),
		kgo.OnPartitionsLost(lose),
		kgo.OnPartitionsRevoked(func(ctx context.Context, member *kgo.Client, topics map[string][]int32) {
			k.reassign(func(positions) {}) // A poll that is under way gives nothing out.
			_ = k.commitDue(ctx, member)   // As in unsubscribe.
			lose(ctx, member, topics)
		}),
	}
}

func (k *consumer) subscription(*call) (any, error) {
	topics := []string{}
	if k.member != nil {
		topics = append(topics, k.member.GetConsumeTopics()...)
	}
	slices.Sort(topics)
	return object{"topics": topics}, nil
}

// namedPartition is a partition in the JSON of v2.
type namedPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func (c *call) readPartitions() ([]kafka.TopicPartition, error) {
	var body struct{ Partitions bounded[namedPartition] }
	err := service.ReadJSON(c.r, &body)
	return each(body.Partitions, func(p namedPartition) kafka.TopicPartition { return kafka.TopicPartition(p) }), err
}

func sorted(p positions) []kafka.TopicPartition {
	return slices.SortedFunc(maps.Keys(p), func(a, b kafka.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

func (k *consumer) assign(c *call) (any, error) {
	ids, err := c.readPartitions()
	if err != nil || k.member != nil {
		return nil, cmp.Or(err, errOneWay)
	}
	_ = k.commitDue(c.ctx, nil) // As in unsubscribe.
	k.reassign(func(p positions) {
		old := maps.Clone(p)
		clear(p)
		for _, id := range ids {
			if offset, kept := old[id]; kept {
				p[id] = offset
			} else {
				p[id] = unknown
			}
		}
	})
	return nil, nil
}

func (k *consumer) assignment(*call) (any, error) {
	assigned, _ := k.snapshot()
	return object{"partitions": each(sorted(assigned), func(id kafka.TopicPartition) namedPartition { return namedPartition(id) })}, nil
}
