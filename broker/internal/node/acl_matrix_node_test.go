package node_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// root is a super user.
	root = "root"
	// timeout is generous because it only has to end a test that hangs.
	timeout = 3 * time.Minute
)

// aclNode is an Apache Kafka or Moldau node under test, with one connection per user and listener.
type aclNode struct {
	t         *testing.T
	users     []*user
	settings  map[string]string
	addresses map[string]string
	conns     map[[2]string]net.Conn
	// denials returns the number of authorization denials that Moldau has logged. It is nil for Apache Kafka.
	denials func() int64
	// serial is the counter from which newName generates unique names.
	serial int
}

// newACLNode returns the configuration of a node that listens on four addresses, without starting the node. The first
// two listeners carry internal traffic without SASL. The other two are the broker and controller listeners for the
// test users.
func newACLNode(t *testing.T, at []string) *aclNode {
	n := &aclNode{
		t:         t,
		users:     users(),
		addresses: map[string]string{"broker": at[2], "controller": at[3]},
		conns:     map[[2]string]net.Conn{},
	}
	jaas := `org.apache.kafka.common.security.plain.PlainLoginModule required user_root="secret"`
	for _, u := range n.users {
		jaas += ` user_` + u.name + `="secret"`
	}
	n.settings = map[string]string{
		"node.id":                             "1",
		"process.roles":                       "broker,controller",
		"controller.quorum.bootstrap.servers": at[1],
		"listeners": fmt.Sprintf("PLAINTEXT://%s,CONTROLLER://%s,B://%s,C://%s", at[0], at[1],
			at[2], at[3]),
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT," +
			"B:SASL_PLAINTEXT,C:SASL_PLAINTEXT",
		"controller.listener.names":                        "CONTROLLER,C",
		"sasl.enabled.mechanisms":                          "PLAIN",
		"delegation.token.secret.key":                      "secret",
		"listener.name.b.plain.sasl.jaas.config":           jaas + ";",
		"listener.name.c.plain.sasl.jaas.config":           jaas + ";",
		"authorizer.class.name":                            config.StandardAuthorizer,
		"super.users":                                      "User:ANONYMOUS;User:" + root,
		"share.coordinator.state.topic.num.partitions":     "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
		"group.consumer.session.timeout.ms":                "1700000",
		"group.consumer.max.session.timeout.ms":            "1700000",
		"group.consumer.assignment.interval.ms":            "0",
		"group.share.assignment.interval.ms":               "0",
		"group.streams.assignment.interval.ms":             "0",
		"group.share.session.timeout.ms":                   "1700000",
		"group.share.max.session.timeout.ms":               "1700000",
		"group.streams.initial.rebalance.delay.ms":         "0",
		"group.streams.session.timeout.ms":                 "1700000",
		"group.streams.max.session.timeout.ms":             "1700000",
		"offsets.topic.num.partitions":                     "1",
		"offsets.topic.replication.factor":                 "1",
		"transaction.state.log.num.partitions":             "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"transaction.max.timeout.ms":                       "3600000",
		"broker.session.timeout.ms":                        "600000",
		"connections.max.idle.ms":                          "3600000",
	}
	return n
}

// send sends a request as the given user. The parameter at is "broker" or "controller" to send the request directly, or
// "envelope" to forward it to the controller in an Envelope request. send returns nil if the node closes the
// connection.
func (n *aclNode) send(username, at string, req kmsg.Request) kmsg.Response {
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("acls")).AppendRequest(nil, req, 1)
	var respBytes []byte
	if at == "envelope" {
		wrapped := n.send(root, "controller", &kmsg.EnvelopeRequest{
			RequestData:       frame[4:],
			RequestPrincipal:  (&kmsg.DefaultPrincipalData{Type: "User", Name: username}).AppendTo(nil),
			ClientHostAddress: []byte{127, 0, 0, 1},
		}).(*kmsg.EnvelopeResponse)
		respBytes = wrapped.ResponseData
		if wrapped.ErrorCode != 0 {
			return wrapped
		}
	} else {
		respBytes = n.exchange(username, at, frame)
		if respBytes == nil {
			return nil
		}
	}
	resp := req.ResponseKind()
	_, err := protocol.DecodeResponse(resp, respBytes)
	must.OK(n.t, err)
	return resp
}

// exchange writes a request frame and returns the response bytes, or nil if the node closes the connection.
func (n *aclNode) exchange(username, at string, frame []byte) []byte {
	key := [2]string{username, at}
	if n.conns[key] == nil {
		conn, err := net.Dial("tcp", n.addresses[at])
		must.OK(n.t, err)
		n.t.Cleanup(func() { conn.Close() })
		n.conns[key] = conn
		n.send(username, at, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		got := summary(n.send(username, at, &kmsg.SASLAuthenticateRequest{
			SASLAuthBytes: []byte("\x00" + username + "\x00secret"),
		}))
		if got != "ok" {
			n.t.Fatalf("%s cannot authenticate at the %s: %s", username, at, got)
		}
	}
	conn := n.conns[key]
	conn.SetDeadline(time.Now().Add(timeout))
	_, err := conn.Write(frame)
	must.OK(n.t, err)
	var size int32
	if err = binary.Read(conn, binary.BigEndian, &size); errors.Is(err, io.EOF) {
		delete(n.conns, key)
		return nil
	}
	must.OK(n.t, err)
	respBytes := make([]byte, size)
	_, err = io.ReadFull(conn, respBytes)
	must.OK(n.t, err)
	return respBytes
}

// retryUntilOK repeats a request as the super user until the response has no error and its summary contains text.
func (n *aclNode) retryUntilOK(at string, req kmsg.Request, text string) kmsg.Response {
	return n.retryAs(root, at, req, func(resp kmsg.Response) bool {
		got := summary(resp)
		return !strings.Contains(got, "!") && strings.Contains(got, text)
	})
}

// retryAs repeats a request as the given user until the predicate good returns true for the response.
func (n *aclNode) retryAs(username, at string, req kmsg.Request, good func(kmsg.Response) bool) (resp kmsg.Response) {
	must.Eventually(n.t, protocol.KeyName(req.Key()), func() error {
		resp = n.send(username, at, req)
		if !good(resp) {
			return errors.New(summary(resp))
		}
		return nil
	})
	return resp
}

// awaitMetadata waits until the broker and the controller have applied all earlier metadata changes. It creates a
// marker ACL and waits until both return it.
func (n *aclNode) awaitMetadata() {
	mark := wildcardACL(acl.Allow, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeDelegationToken)
	mark.Principal = "Mark:" + n.newName()
	n.retryUntilOK("broker",
		&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{mark.ToCreation()}}, "")
	describe := mark.Filter().Request()
	describe.Version = 3
	n.retryUntilOK("broker", describe, "Mark:")
	n.retryUntilOK("controller", describe, "Mark:")
}

func (n *aclNode) newName() string {
	n.serial++
	return fmt.Sprint("new", n.serial)
}

func (n *aclNode) createTopic(name string) [16]byte {
	req := &kmsg.CreateTopicsRequest{
		Version:       7,
		TimeoutMillis: 120_000,
		Topics:        []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}},
	}
	id := n.retryUntilOK("broker", req, "").(*kmsg.CreateTopicsResponse).Topics[0].TopicID
	n.retryUntilOK("broker", &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}, "")
	return id
}

// advertisedAPIs returns the keys of the Kafka APIs that a listener advertises.
func (n *aclNode) advertisedAPIs(at string) (keys []int16) {
	for _, k := range n.send(root, at, new(kmsg.ApiVersionsRequest)).(*kmsg.ApiVersionsResponse).ApiKeys {
		if kmsg.RequestForKey(k.ApiKey) != nil {
			// Skip Moldau's own APIs. The tests of the API table check that they require CLUSTER_ACTION.
			keys = append(keys, k.ApiKey)
		}
	}
	return keys
}
