package kafkascripts

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// brokerAPIVersionsScript corresponds to BrokerApiVersionsCommand.
func brokerAPIVersionsScript() script {
	return script{
		name:       "kafka-broker-api-versions",
		summary:    "Print the API versions that each broker supports.",
		equivalent: "moldau cluster api-versions",
		classes:    []string{"BrokerApiVersionsCommand"},
		flags:      connectionFlags(),
		run:        runBrokerAPIVersions,
	}
}

// runBrokerAPIVersions differs from the other scripts in two ways on which health checks depend. It fails at once if no
// bootstrap server responds, and it succeeds even if the advertised addresses are unreachable.
func runBrokerAPIVersions(ctx context.Context, in *invocation) error {
	if err := in.require("bootstrap-server"); err != nil {
		return err
	}
	if err := in.configure("bootstrap-server"); err != nil {
		return err
	}
	addresses, err := in.conn.Brokers()
	if err != nil {
		return err
	}
	var nodes []clusterNode
	for len(nodes) == 0 {
		if nodes, err = findBrokers(ctx, in, addresses); err != nil {
			return err
		}
		if len(nodes) == 0 { // The broker has not registered yet.
			if err := pause.For(ctx, 50*time.Millisecond); err != nil {
				return err
			}
		}
	}
	jdk.SortByBucket(nodes, jdk.DefaultCapacity, clusterNode.hashCode)
	printAPIVersions(ctx, in, nodes)
	return ctx.Err()
}

// findBrokers returns the brokers that the first responding address knows.
func findBrokers(ctx context.Context, in *invocation, addresses []string) (nodes []clusterNode, err error) {
	for _, address := range addresses {
		err = in.withNode(address, func(node *kgo.Broker) error {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{}
			resp, err := req.RequestWith(ctx, node)
			if err != nil {
				return err
			}
			for _, b := range resp.Brokers {
				nodes = append(nodes, clusterNode{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
			}
			return nil
		})
		if err == nil {
			break
		}
	}
	return nodes, err
}

// clusterNode is a broker or a controller. It corresponds to Kafka's class Node.
type clusterNode kmsg.DescribeClusterResponseBroker

func (n clusterNode) String() string {
	return fmt.Sprintf("%s:%d (id: %d rack: %s isFenced: %t)", n.Host, n.Port, n.NodeID, orNull(n.Rack), n.IsFenced)
}

func (n clusterNode) address() string { return kafka.HostPort(n.Host, n.Port) }

// hashCode returns the result of Node.hashCode for a node that is not fenced.
func (n clusterNode) hashCode() int32 {
	const falseHash = 1237
	var rack int32
	if n.Rack != nil {
		rack = jdk.HashCode(*n.Rack)
	}
	h := int32(1)
	for _, field := range []int32{jdk.HashCode(n.Host), n.NodeID, n.Port, rack, falseHash} {
		h = 31*h + field
	}
	return h
}

// printAPIVersions asks each node for its API versions, and prints them or the error.
func printAPIVersions(ctx context.Context, in *invocation, nodes []clusterNode) {
	for _, n := range nodes {
		err := in.withNode(n.address(), func(node *kgo.Broker) error {
			resp, err := admin.ReadAPIVersions(ctx, node)
			if err == nil {
				in.printf("%v -> (\n\t%s\n)\n", n, strings.Join(formatAPIVersions(resp.ApiKeys), ",\n\t"))
			}
			return err
		})
		if err != nil {
			in.printf("%v -> ERROR: %s\n", n, javaMessage(err))
		}
	}
}

// nonClientAPIs lists the APIs that brokers never offer: those of the controllers, and those of ZooKeeper clusters.
var nonClientAPIs = []kmsg.Key{
	kmsg.LeaderAndISR, kmsg.StopReplica, kmsg.UpdateMetadata, kmsg.ControlledShutdown, kmsg.Vote, kmsg.BeginQuorumEpoch,
	kmsg.EndQuorumEpoch, kmsg.AlterPartition, kmsg.Envelope, kmsg.FetchSnapshot, kmsg.BrokerRegistration,
	kmsg.BrokerHeartbeat, kmsg.AllocateProducerIDs, kmsg.ControllerRegistration, kmsg.AssignReplicasToDirs,
	kmsg.UpdateRaftVoter,
}

// formatAPIVersions returns one line for each API, as NodeApiVersions.toString does.
func formatAPIVersions(versions []kmsg.ApiVersionsResponseApiKey) []string {
	byKey := map[int16]string{}
	for key := range int16(protocol.MaxKey + 1) {
		if !slices.Contains(nonClientAPIs, kmsg.Key(key)) {
			byKey[key] = fmt.Sprintf("%s(%d): UNSUPPORTED", protocol.KeyName(key), key)
		}
	}
	for _, v := range versions {
		span := strconv.Itoa(int(v.MinVersion))
		if v.MaxVersion != v.MinVersion {
			span += " to " + strconv.Itoa(int(v.MaxVersion))
		}
		req := kmsg.RequestForKey(v.ApiKey)
		switch name := protocol.KeyName(v.ApiKey); {
		case req == nil:
			byKey[v.ApiKey] = fmt.Sprintf("UNKNOWN(%d): %s", v.ApiKey, span)
		case req.MaxVersion() < v.MinVersion:
			byKey[v.ApiKey] = fmt.Sprintf("%s(%d): %s [unusable: node too new]", name, v.ApiKey, span)
		default:
			usable := min(req.MaxVersion(), v.MaxVersion)
			byKey[v.ApiKey] = fmt.Sprintf("%s(%d): %s [usable: %d]", name, v.ApiKey, span, usable)
		}
	}
	var lines []string
	for _, key := range sorts.SortedKeys(byKey) {
		lines = append(lines, byKey[key])
	}
	return lines
}
