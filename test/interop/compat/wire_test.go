//go:build e2e

package compat

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/security/sasl"
)

// responseTimeout is the default time to wait for one response.
const responseTimeout = 15 * time.Second

// kafkaName is the name of every node that runs Apache Kafka.
const kafkaName = "Apache Kafka"

// node is one listener of Apache Kafka or Moldau.
type node struct {
	name      string
	addr      string
	port      int32
	clusterID string
	// versions holds the API versions that the listener advertises.
	versions map[int16]kmsg.ApiVersionsResponseApiKey
	// dir is the data directory. It may only be read after stop has been called.
	dir  string
	stop func()
	// controller is true if this struct describes a controller listener. If it describes a broker listener,
	// atController describes the controller listener of the same process.
	controller   bool
	atController *node
}

// client is a scenario's connection to one broker. It reconnects if the broker has closed the connection. Use
// newConnection to open additional connections.
type client struct {
	ctx      context.Context
	node     *node
	clientID string
	conn     net.Conn
	last     int32 // last is the correlation ID of the last request.
	// timeout overrides responseTimeout if it is not 0.
	timeout time.Duration
	script  *script
}

// script holds the recorded steps of one scenario run on one broker.
type script struct {
	steps []step
	names *names
}

// step is the result of one request, as a flat map of response fields.
type step struct {
	name   string
	fields map[string]string
	// api is the request's API and version. It is nil if the step is not a request of a known API.
	api *apiVersion
}

// failure is the panic value that aborts a scenario.
type failure struct{ error }

func (c *client) fail(format string, args ...any) {
	panic(failure{fmt.Errorf(format, args...)})
}

// newConnection returns a client with its own connection. Its responses are recorded together with those of c.
func (c *client) newConnection(clientID string) *client {
	return &client{ctx: c.ctx, node: c.node, clientID: clientID, script: c.script}
}

func (c *client) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

// call sends a request and records the response as a step. It returns the response, or nil if there is no valid
// response.
func (c *client) call(name string, req kmsg.Request) kmsg.Response {
	resp, err := c.send(req)
	c.script.recordResponse(name, c.node, req, resp, err)
	if err != nil {
		return nil
	}
	return resp
}

// callEachVersion sends a request in every version from first to last and records the responses.
func (c *client) callEachVersion(name string, first, last int16, request func(version int16) kmsg.Request) {
	for v := first; v <= last; v++ {
		req := request(v)
		req.SetVersion(v)
		c.call(fmt.Sprintf("%s, v%d", name, v), req)
	}
}

// callUnrecorded sends a setup request and returns the response without recording it. It aborts the scenario if there
// is no response.
func (c *client) callUnrecorded(req kmsg.Request) kmsg.Response {
	resp, err := c.send(req)
	if err != nil {
		c.fail("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp
}

// retryUntil repeats a request until done returns true for the response. The responses are not recorded for comparison.
func (c *client) retryUntil(what string, req kmsg.Request, done func(kmsg.Response) bool) {
	for deadline := time.Now().Add(responseTimeout); ; time.Sleep(10 * time.Millisecond) {
		if done(c.callUnrecorded(req)) {
			return
		}
		if time.Now().After(deadline) {
			c.fail("timed out waiting until %s", what)
		}
	}
}

func (c *client) send(req kmsg.Request) (kmsg.Response, error) {
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID))
	return c.sendFrame(formatter.AppendRequest(nil, req, c.last+1), req)
}

// sendFrame sends an encoded request and decodes the response as the response type of req.
func (c *client) sendFrame(frame []byte, req kmsg.Request) (kmsg.Response, error) {
	if err := c.write(frame); err != nil {
		return nil, err
	}
	return c.read(req)
}

func (c *client) write(frame []byte) error {
	if c.conn == nil {
		conn, err := (&net.Dialer{Timeout: responseTimeout}).DialContext(c.ctx, "tcp", c.node.addr)
		if err != nil {
			c.fail("connect to %s: %v", c.node.name, err)
		}
		c.conn = conn
	}
	c.last++
	_ = c.conn.SetDeadline(time.Now().Add(cmp.Or(c.timeout, responseTimeout)))
	_, err := c.conn.Write(frame)
	if err != nil {
		c.close()
	}
	return err
}

// errEncoding indicates that a response does not match the schema of its version.
var errEncoding = errors.New("the response does not match the schema of its version")

func (c *client) read(req kmsg.Request) (kmsg.Response, error) {
	frame, err := readFrame(c.conn)
	if err != nil {
		c.close()
		return nil, err
	}
	if got := int32(binary.BigEndian.Uint32(frame)); got != c.last {
		c.fail("got a response with correlation ID %d, want %d", got, c.last)
	}
	body := frame[4:]
	if req.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
		body = body[1:] // Skip the header's tagged field count. No tagged response header fields are defined.
	}
	resp := req.ResponseKind()
	// A broker responds to an unsupported ApiVersions version with a v0 response.
	v := c.node.versions[req.Key()]
	if req.Key() == int16(kmsg.ApiVersions) && req.GetVersion() > v.MaxVersion && c.node.versions != nil {
		resp.SetVersion(0)
	}
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("%w: %w", errEncoding, err)
	}
	if again := resp.AppendTo(nil); !bytes.Equal(again, body) {
		return resp, fmt.Errorf("%w: got % x, want % x", errEncoding, body, again)
	}
	return resp, nil
}

func readFrame(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(r, frame)
	return frame, err
}

// These constants are the endpoint types of DescribeCluster. A broker listener describes only brokers, and a controller
// listener only controllers.
const (
	endpointBrokers     = 1
	endpointControllers = 2
)

// probe connects to a listener and returns a node with the listener's API versions and cluster ID.
func probe(ctx context.Context, name, addr string, controller bool, login sasl.Client) (n *node, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	number, err := strconv.Atoi(port)
	if err != nil {
		return nil, err
	}
	n = &node{name: name, addr: net.JoinHostPort(host, port), port: int32(number), controller: controller}
	c := &client{ctx: ctx, node: n, clientID: "compat", script: newScript()}
	defer c.close()
	defer func() {
		if f, ok := recover().(failure); ok {
			err = f
		}
	}()
	if login != nil {
		c.awaitLogin(login)
	}
	versions := kmsg.NewPtrApiVersionsRequest()
	versions.SetVersion(0)
	n.versions = map[int16]kmsg.ApiVersionsResponseApiKey{}
	for _, key := range c.callUnrecorded(versions).(*kmsg.ApiVersionsResponse).ApiKeys {
		if kmsg.RequestForKey(key.ApiKey) != nil {
			// Skip the APIs that only Moldau has. The compatibility report lists this exception.
			n.versions[key.ApiKey] = key
		}
	}
	cluster := kmsg.NewPtrDescribeClusterRequest()
	cluster.SetVersion(1)
	cluster.EndpointType = endpointBrokers
	if controller {
		cluster.EndpointType = endpointControllers
	}
	n.clusterID = c.callUnrecorded(cluster).(*kmsg.DescribeClusterResponse).ClusterID
	return n, nil
}
