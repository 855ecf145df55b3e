package acls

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

	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// root is a super user.
	root = "root"
	// patience only ends what hangs.
	patience = 3 * time.Minute
)

// node is Apache Kafka or Moldau, with a connection for each user and listener.
type node struct {
	t         *testing.T
	users     []*user
	settings  map[string]string
	addresses map[string]string
	conns     map[[2]string]net.Conn
	// denials counts the refusals that Moldau has told its log of; nil for Apache Kafka.
	denials func() int64
	// serial makes names that are new.
	serial int
}

// newNode returns the settings of a node that is yet to be started, at four addresses. It speaks to itself without SASL.
func newNode(t *testing.T, at []string) *node {
	n := &node{t: t, users: users(), addresses: map[string]string{"broker": at[2], "controller": at[3]}, conns: map[[2]string]net.Conn{}}
	jaas := `org.apache.kafka.common.security.plain.PlainLoginModule required user_root="secret"`
	for _, u := range n.users {
		jaas += ` user_` + u.name + `="secret"`
	}
	n.settings = map[string]string{
		"node.id": "1", "process.roles": "broker,controller", "controller.quorum.bootstrap.servers": at[1],
		"listeners":                      fmt.Sprintf("PLAINTEXT://%s,CONTROLLER://%s,B://%s,C://%s", at[0], at[1], at[2], at[3]),
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,B:SASL_PLAINTEXT,C:SASL_PLAINTEXT",
		"controller.listener.names":      "CONTROLLER,C", "sasl.enabled.mechanisms": "PLAIN", "delegation.token.secret.key": "secret",
		"listener.name.b.plain.sasl.jaas.config": jaas + ";", "listener.name.c.plain.sasl.jaas.config": jaas + ";",
		"authorizer.class.name": config.StandardAuthorizer, "super.users": "User:ANONYMOUS;User:" + root,
		"share.coordinator.state.topic.num.partitions": "1", "share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1",
		"group.consumer.session.timeout.ms": "1700000", "group.consumer.max.session.timeout.ms": "1700000", "group.consumer.assignment.interval.ms": "0",
		"group.share.assignment.interval.ms": "0", "group.streams.assignment.interval.ms": "0",
		"group.share.session.timeout.ms": "1700000", "group.share.max.session.timeout.ms": "1700000", "group.streams.initial.rebalance.delay.ms": "0",
		"group.streams.session.timeout.ms": "1700000", "group.streams.max.session.timeout.ms": "1700000",
		"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "1",
		"transaction.state.log.num.partitions": "1", "transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1",
		"transaction.max.timeout.ms": "3600000", "broker.session.timeout.ms": "600000", "connections.max.idle.ms": "3600000",
	}
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ask has a user ask at "broker", at "controller", or in an "envelope".
func (n *node) ask(who, at string, req kmsg.Request) kmsg.Response {
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("rights")).AppendRequest(nil, req, 1)
	var answer []byte
	if at == "envelope" {
		wrapped := n.ask(root, "controller", &kmsg.EnvelopeRequest{
			RequestData: frame[4:], RequestPrincipal: (&kmsg.DefaultPrincipalData{Type: "User", Name: who}).AppendTo(nil), ClientHostAddress: []byte{127, 0, 0, 1},
		}).(*kmsg.EnvelopeResponse)
		if answer = wrapped.ResponseData; wrapped.ErrorCode != 0 {
			return wrapped
		}
	} else if answer = n.exchange(who, at, frame); answer == nil {
		return nil
	}
	resp := req.ResponseKind()
	_, err := protocol.DecodeResponse(resp, answer)
	check(n.t, err)
	return resp
}

// exchange returns nil if the node hangs up.
func (n *node) exchange(who, at string, frame []byte) []byte {
	key := [2]string{who, at}
	if n.conns[key] == nil {
		conn, err := net.Dial("tcp", n.addresses[at])
		check(n.t, err)
		n.t.Cleanup(func() { conn.Close() })
		n.conns[key] = conn
		n.ask(who, at, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		if told := summary(n.ask(who, at, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + who + "\x00secret")})); told != "ok" {
			n.t.Fatalf("%s logs in at the %s: %s", who, at, told)
		}
	}
	conn := n.conns[key]
	conn.SetDeadline(time.Now().Add(patience))
	_, err := conn.Write(frame)
	check(n.t, err)
	var size int32
	if err = binary.Read(conn, binary.BigEndian, &size); errors.Is(err, io.EOF) {
		delete(n.conns, key)
		return nil
	}
	check(n.t, err)
	answer := make([]byte, size)
	_, err = io.ReadFull(conn, answer)
	check(n.t, err)
	return answer
}

// until has root ask until the answer has no error, and has that text.
func (n *node) until(at string, req kmsg.Request, text string) kmsg.Response {
	return n.repeat(root, at, req, func(resp kmsg.Response) bool {
		told := summary(resp)
		return !strings.Contains(told, "!") && strings.Contains(told, text)
	})
}

// repeat has a user ask until the answer is good.
func (n *node) repeat(who, at string, req kmsg.Request, good func(kmsg.Response) bool) kmsg.Response {
	for deadline := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		resp := n.ask(who, at, req)
		if good(resp) {
			return resp
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("%s: %s", protocol.KeyName(req.Key()), summary(resp))
		}
	}
}

// settle returns when broker and controller have all metadata: they have an ACL that came later.
func (n *node) settle() {
	mark := right(acl.Allow, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeDelegationToken)
	mark.Principal = "Mark:" + n.newName()
	n.until("broker", &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{mark.Creation()}}, "")
	describe := mark.Filter().Request()
	describe.Version = 3
	n.until("broker", describe, "Mark:")
	n.until("controller", describe, "Mark:")
}

func (n *node) newName() string {
	n.serial++
	return fmt.Sprint("new", n.serial)
}

func (n *node) createTopic(name string) [16]byte {
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 120_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}}
	id := n.until("broker", req, "").(*kmsg.CreateTopicsResponse).Topics[0].TopicID
	n.until("broker", &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}, "")
	return id
}

// served returns those of Kafka's APIs that a listener has.
func (n *node) served(at string) (keys []int16) {
	for _, k := range n.ask(root, at, new(kmsg.ApiVersionsRequest)).(*kmsg.ApiVersionsResponse).ApiKeys {
		if kmsg.RequestForKey(k.ApiKey) != nil { // That Moldau's own need CLUSTER_ACTION is tested with the table of APIs.
			keys = append(keys, k.ApiKey)
		}
	}
	return keys
}
