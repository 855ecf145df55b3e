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

// MaxConsumers limits the number of consumer instances on a node, and the number of cached locations of instances on
// other nodes.
const MaxConsumers = 1024

// consumerName identifies a consumer instance. It includes the principal, so one user cannot occupy or access the
// instance names of another.
type consumerName struct{ principal, group, instance string }

func (n consumerName) path() string {
	return "/consumers/" + url.PathEscape(n.group) + "/instances/" + url.PathEscape(n.instance)
}

func (n consumerName) notFound() error {
	return service.Errorf(40403, "Consumer instance %s not found: it was deleted or idle for too long, its node has "+
		"stopped, or its node reached the limit for consumer instances. Create it again", n.instance)
}

// consumers is the set of consumer instances on this node.
type consumers struct {
	running sync.WaitGroup
	slots   *fair.Pool

	mu    sync.Mutex // mu guards the fields below.
	local map[consumerName]*consumer
	// remote caches the ID of the broker on which each remote instance was last found.
	remote map[consumerName]int32
}

func (cs *consumers) get(name consumerName) *consumer {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.local[name]
}

var errConsumerExists = service.Errorf(40902,
	"The group already has a consumer instance with this name: delete that instance, or choose another name")

func (cs *consumers) add(k *consumer) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.local[k.name] != nil {
		return errConsumerExists
	}
	var err error
	if k.slot, err = cs.slots.TryAcquire(k.owner.FairClient(func(error) { close(k.revoked) }), 1); err != nil {
		return err
	}
	if cs.local == nil {
		cs.local = map[consumerName]*consumer{}
	}
	cs.local[k.name] = k
	return nil
}

func (cs *consumers) remove(k *consumer) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.local[k.name] == k {
		delete(cs.local, k.name)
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
		proxy:           c.proxy,
		owner:           c.id,
		name:            c.consumerName(),
		requests:        make(chan (<-chan struct{})),
		done:            make(chan struct{}),
		reset:           q.choice("auto.offset.reset", "latest", "earliest", "none"),
		autoCommit:      q.choice("auto.commit.enable", "true", "false") == "true",
		minBytes:        q.number("fetch.min.bytes", 1),
		waitMs:          q.number("consumer.request.timeout.ms", 1000),
		readUncommitted: q.choice("isolation.level", "read_uncommitted", "read_committed") == "read_uncommitted",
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
		return nil, service.Errorf(42204,
			"The group name and instance name together exceed 1,000 bytes: choose shorter names")
	}
	// Authorize before creating the consumer instance, because their number is limited and a new one may evict the
	// instance of another user.
	if err := c.id.Authorize(c.ctx, kmsg.ACLResourceTypeGroup, k.name.group, kmsg.ACLOperationRead); err != nil {
		return nil, err
	}
	if err := c.consumers.add(k); err != nil {
		return nil, err
	}
	// Check that no other node has a consumer instance with this name. Each node registers the name locally before it
	// queries the others, so two concurrent requests cannot both succeed. A node that does not respond is assumed to be
	// down, so that a client can replace an instance that was on a failed node.
	var err error
	if body.ID+body.Name != "" {
		if _, locateErr := c.locate(k.name); locateErr == nil {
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

// describeConsumer returns the ID and URL of a consumer instance. Nodes use this endpoint to locate instances, so it
// does not wait for the instance's other requests.
func (c *call) describeConsumer() (_ any, err error) {
	if c.consumers.get(c.consumerName()) == nil {
		_, err = c.locate(c.consumerName())
	}
	return c.consumerAddress(c.consumerName()), err
}

// onInstance returns a handler that runs serve on the consumer instance named in the path, one request at a time. If
// the instance is on another node, the handler forwards the request there.
func onInstance(serve func(*consumer, *call) (any, error)) func(*call) (any, error) {
	return func(c *call) (resp any, err error) {
		name := c.consumerName()
		k := c.consumers.get(name)
		if k == nil {
			node, err := c.locate(name)
			if err != nil {
				return nil, err
			}
			return responseWritten{}, c.host.Forward(c.w, c.r, node)
		}
		finished := make(chan struct{})
		defer close(finished)
		select {
		case k.requests <- finished:
			if err := k.switchToCallerAddress(c); err != nil {
				return nil, err
			}
			k.slot.Renew()
			resp, err = serve(k, c)
			return resp, c.explainGroupError(err, kmsg.ACLOperationRead)
		case <-k.done:
			return nil, name.notFound()
		case <-c.ctx.Done():
			return nil, service.Errorf(http.StatusTooManyRequests,
				"The consumer instance is busy: send it one request at a time")
		}
	}
}

// locate returns the ID of the broker that hosts a consumer instance that is not on this broker.
func (c *call) locate(name consumerName) (int32, error) {
	if c.host.Node == nil || c.id.Forwarded {
		return 0, name.notFound()
	}
	cs := &c.consumers
	cs.mu.Lock()
	node, known := cs.remote[name]
	delete(cs.remote, name)
	cs.mu.Unlock()
	var err error
	if known {
		_, err = c.queryNodes(name, []int32{node})
	}
	if !known || err != nil {
		node, err = c.queryNodes(name,
			slices.DeleteFunc(c.host.Node.Brokers(), func(id int32) bool { return id == c.host.Node.ID }))
	}
	if err != nil {
		return 0, err
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.remote == nil || len(cs.remote) >= MaxConsumers {
		cs.remote = map[consumerName]int32{}
	}
	cs.remote[name] = node
	return node, nil
}

func (c *call) queryNodes(name consumerName, nodes []int32) (int32, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
	defer cancel()
	found := make(chan int32, len(nodes))
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			resp, err := c.host.Call(ctx, c.id, node, service.REST, http.MethodGet, name.path(), nil)
			if err == nil && resp.Status == http.StatusOK {
				found <- node
				cancel()
			}
		})
	}
	wg.Wait()
	if len(found) == 0 {
		return 0, name.notFound()
	}
	return <-found, nil
}
