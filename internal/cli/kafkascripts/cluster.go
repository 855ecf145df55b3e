package kafkascripts

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterScript corresponds to ClusterTool.
func clusterScript() script {
	idFlag := []flag{{name: "id", aliases: []string{"i"}, arg: "id", bits: 32, required: true, help: "The node's ID."}}
	return script{
		name:       "kafka-cluster",
		summary:    "Print the cluster's ID and nodes, or unregister a node.",
		equivalent: "moldau cluster",
		classes:    []string{"ClusterTool"},
		syntax:     argparse,
		flags:      []flag{bootstrapServerFlag("b"), bootstrapControllerFlag("C"), commandConfigFlag("c", "config")},
		commands: []subcommand{
			{name: "cluster-id", summary: "Print the ID of the cluster.", run: runClusterID},
			{
				name: "list-endpoints", summary: "List the brokers, or the controllers.", run: runListEndpoints,
				flags: []flag{{name: "include-fenced-brokers", help: "Also list fenced brokers."}},
			},
			{name: "api-versions", summary: "Print the API versions of each node.", run: runClusterAPIVersions},
			{name: "unregister", summary: "Unregister a broker.", flags: idFlag, run: runUnregisterBroker},
			{
				name: "unregister-controller", summary: "Unregister a controller.", flags: idFlag,
				run: runUnregisterController,
			},
		},
	}
}

// describeCluster returns the cluster's ID and its brokers, or with --bootstrap-controller its controllers.
func describeCluster(ctx context.Context, in *invocation) (string, []clusterNode, error) {
	includeFenced := in.accepts("include-fenced-brokers") && in.has("include-fenced-brokers")
	if includeFenced && in.has("bootstrap-controller") {
		return "", nil, usagef("The option --include-fenced-brokers is only supported with --bootstrap-server option")
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return "", nil, err
	}
	return c.describe(ctx, includeFenced)
}

func runClusterID(ctx context.Context, in *invocation) error {
	id, _, err := describeCluster(ctx, in)
	if err == nil {
		in.println("Cluster ID: " + id)
	}
	return err
}

func runListEndpoints(ctx context.Context, in *invocation) error {
	_, nodes, err := describeCluster(ctx, in)
	if err != nil {
		return err
	}
	hostWidth, rackWidth := 0, 0
	for _, n := range nodes {
		hostWidth = max(hostWidth, len(n.Host))
		if n.Rack != nil {
			rackWidth = max(rackWidth, len(*n.Rack))
		}
	}
	row := func(id, host, port, rack, state, endpointType string) {
		in.printf("%-10s %-*s %-10s %-*s ", id, hostWidth, host, port, cmp.Or(rackWidth, 10), rack)
		if in.has("bootstrap-server") {
			in.printf("%-10s ", state)
		}
		in.printf("%-15s\n", endpointType)
	}
	row("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE")
	for _, n := range nodes {
		state, endpointType := "unfenced", "broker"
		if n.IsFenced {
			state = "fenced"
		}
		if in.has("bootstrap-controller") {
			endpointType = "controller"
		}
		row(fmt.Sprint(n.NodeID), n.Host, fmt.Sprint(n.Port), orNull(n.Rack), state, endpointType)
	}
	return nil
}

func runClusterAPIVersions(ctx context.Context, in *invocation) error {
	_, nodes, err := describeCluster(ctx, in)
	if err == nil {
		printAPIVersions(ctx, in, nodes)
	}
	return err
}

// runUnregisterBroker does not use admin.UnregisterNode, which refuses to unregister a broker that has replicas.
func runUnregisterBroker(ctx context.Context, in *invocation) error {
	return unregister(ctx, in, "Broker", &kmsg.UnregisterBrokerRequest{BrokerID: in.int32("id")})
}

func runUnregisterController(ctx context.Context, in *invocation) error {
	return unregister(ctx, in, "Controller", &kmsg.UnregisterControllerRequest{ControllerID: in.int32("id")})
}

func unregister(ctx context.Context, in *invocation, role string, req kmsg.Request) error {
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	if err := execute(ctx, c, req); err != nil {
		return err
	}
	in.printf("%s %d is no longer registered.\n", role, in.int32("id"))
	return nil
}
