package rest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/service"
)

// maxConsumers bounds the instances of a node, and those of others that it remembers.
const maxConsumers = 1024

// consumerName names an instance. Each user has their own names, so nobody can take or guess another's.
type consumerName struct{ principal, group, instance string }

func (n consumerName) path() string {
	return "/consumers/" + url.PathEscape(n.group) + "/instances/" + url.PathEscape(n.instance)
}

func (n consumerName) notFound() error {
	return service.Errorf(40403, "Consumer instance %s not found: it was deleted or idle for too long, its node has "+
		"stopped, or its node reached the limit for consumer instances. Create it again", n.instance)
}

// consumers are the instances of this node.
type consumers struct {
	running sync.WaitGroup
	slots   *fair.Pool

	mu   sync.Mutex // Guards the fields below.
	here map[consumerName]*consumer
	// elsewhere has the broker at which an instance was last found.
	elsewhere map[consumerName]int32
}

func (cs *consumers) get(name consumerName) *consumer {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.here[name]
}

var errConsumerExists = service.Errorf(40902, "The group has a consumer instance of this name already: delete that, or choose another name")

func (cs *consumers) add(k *consumer) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.here[k.name] != nil {
		return errConsumerExists
	}
	var err error
	if k.slot, err = cs.slots.TryAcquire(k.owner.FairClient(func(error) { close(k.revoked) }), 1); err != nil {
		return err
	}
	if cs.here == nil {
		cs.here = map[consumerName]*consumer{}
	}
	cs.here[k.name] = k
	return nil
}

func (cs *consumers) remove(k *consumer) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.here[k.name] == k {
		delete(cs.here, k.name)
	}
	k.slot.Release()
}

func (c *call) consumerName() consumerName {
	return consumerName{c.id.Principal, c.r.PathValue("group"), c.r.PathValue("instance")}
}

func (c *call) createConsumer() (any, error) {
	var body struct {
		ID, Name, Format string
		Reset            string `json:"auto.offset.reset"`
		AutoCommit       string `json:"auto.commit.enable"`
		MinBytes         string `json:"fetch.min.bytes"`
		WaitMs           string `json:"consumer.request.timeout.ms"`
		Isolation        string `json:"isolation.level"`
	}
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	q := parameters{Values: url.Values{
		"format": {body.Format}, "auto.offset.reset": {body.Reset}, "auto.commit.enable": {body.AutoCommit},
		"fetch.min.bytes": {body.MinBytes}, "consumer.request.timeout.ms": {body.WaitMs},
		"isolation.level": {body.Isolation},
	}}
	k := &consumer{
		proxy: c.proxy, owner: c.id, name: c.consumerName(), turns: make(chan (<-chan struct{})), done: make(chan struct{}),
		reset: q.choice("auto.offset.reset", "latest", "earliest", "none"), autoCommit: q.choice("auto.commit.enable", "true", "false") == "true",
		minBytes: q.number("fetch.min.bytes", 1), waitMs: q.number("consumer.request.timeout.ms", 1000),
		uncommitted: q.choice("isolation.level", "read_uncommitted", "read_committed") == "read_uncommitted",
	}
	k.revoked = make(chan struct{})
	k.format, _ = parseFormat(q.choice("format", "binary", "json", "avro", "protobuf", "jsonschema"))
	if n, _ := strconv.Atoi(body.MinBytes); n < -1 {
		q.check("fetch.min.bytes", errors.New("want -1 or more"))
	}
	if q.err != nil {
		return nil, service.Errorf(42204, "Invalid consumer configuration. %v", q.err)
	}
	k.name.instance = cmp.Or(body.ID, body.Name, "rest-consumer-"+strings.ToLower(rand.Text()))
	if len(k.name.instance)+len(k.name.group) > 1000 {
		return nil, service.Errorf(42204, "The names of group and instance have more than 1,000 bytes: choose shorter ones")
	}
	// An instance takes a share of a limited pool and may evict the instance of another user.
	if err := c.id.Authorize(c.ctx, kmsg.ACLResourceTypeGroup, k.name.group, kmsg.ACLOperationRead); err != nil {
		return nil, err
	}
	if err := c.consumers.add(k); err != nil {
		return nil, err
	}
	// Each node takes the name before it asks the others: of two at once, not both succeed. One that
	// does not answer is taken for dead, or a client could not replace an instance that it has lost.
	var err error
	if body.ID+body.Name != "" {
		if _, missing := c.locate(k.name); missing == nil {
			err = errConsumerExists
		}
	}
	if err == nil {
		k.conn, err = c.connectConsumer(k.owner)
	}
	if err != nil {
		c.consumers.remove(k)
		close(k.done)
		return nil, err
	}
	c.id.Hold()
	c.consumers.running.Go(k.run)
	return c.consumerAddress(k.name), nil
}

func (c *call) consumerAddress(name consumerName) object {
	return object{"instance_id": name.instance, "base_uri": service.BaseURL(c.r) + name.path()}
}

// describeConsumer does not wait for the instance's turn: it is how the nodes ask each other.
func (c *call) describeConsumer() (_ any, err error) {
	if c.consumers.get(c.consumerName()) == nil {
		_, err = c.locate(c.consumerName())
	}
	return c.consumerAddress(c.consumerName()), err
}

// atConsumer serves a request at its instance, one after the other, on whichever node that is.
func atConsumer(serve func(*consumer, *call) (any, error)) func(*call) (any, error) {
	return func(c *call) (answer any, err error) {
		name := c.consumerName()
		k := c.consumers.get(name)
		if k == nil {
			node, err := c.locate(name)
			if err != nil {
				return nil, err
			}
			return written{}, c.host.Forward(c.w, c.r, node)
		}
		finished := make(chan struct{})
		defer close(finished)
		select {
		case k.turns <- finished:
			if err := k.followCaller(c); err != nil {
				return nil, err
			}
			k.slot.Renew()
			answer, err = serve(k, c)
			return answer, c.onGroup(err, kmsg.ACLOperationRead)
		case <-k.done:
			return nil, name.notFound()
		case <-c.ctx.Done():
			return nil, service.Errorf(http.StatusTooManyRequests, "The consumer instance is busy: send it one request at a time")
		}
	}
}

// locate finds the other broker that has an instance.
func (c *call) locate(name consumerName) (int32, error) {
	if c.host.Node == nil || c.id.Forwarded {
		return 0, name.notFound()
	}
	cs := &c.consumers
	cs.mu.Lock()
	node, known := cs.elsewhere[name]
	delete(cs.elsewhere, name)
	cs.mu.Unlock()
	var err error
	if known {
		_, err = c.askFor(name, []int32{node})
	}
	if !known || err != nil {
		node, err = c.askFor(name, slices.DeleteFunc(c.host.Node.Brokers(), func(id int32) bool { return id == c.host.Node.ID }))
	}
	if err != nil {
		return 0, err
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.elsewhere == nil || len(cs.elsewhere) >= maxConsumers {
		cs.elsewhere = map[consumerName]int32{}
	}
	cs.elsewhere[name] = node
	return node, nil
}

func (c *call) askFor(name consumerName, nodes []int32) (int32, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
	defer cancel()
	found := make(chan int32, len(nodes))
	var asking sync.WaitGroup
	for _, node := range nodes {
		asking.Go(func() {
			if answer, err := c.host.Call(ctx, c.id, node, service.REST, http.MethodGet, name.path(), nil); err == nil && answer.Status == http.StatusOK {
				found <- node
				cancel()
			}
		})
	}
	if asking.Wait(); len(found) == 0 {
		return 0, name.notFound()
	}
	return <-found, nil
}
