package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
)

// metadataQuorumScript corresponds to MetadataQuorumCommand.
func metadataQuorumScript() script {
	dryRun := flag{name: "dry-run", help: "Only print what would be done."}
	return script{
		name:       "kafka-metadata-quorum",
		summary:    "Describe the controller quorum, and add or remove controllers.",
		equivalent: "moldau quorum",
		classes:    []string{"MetadataQuorumCommand"},
		syntax:     argparse,
		flags:      connectionFlags(bootstrapControllerFlag()),
		commands: []subcommand{
			{name: "describe", summary: "Describe the quorum.", run: describeQuorum, flags: []flag{
				{name: "status", help: "Print a summary."},
				{name: "replication", help: "Print the progress of each node."},
				{name: "human-readable", help: "With --replication, print times relative to now."},
			}},
			{
				name:    "add-controller",
				summary: "Make a controller a voter. Pass its server.properties with --command-config.",
				run:     addController,
				flags:   []flag{dryRun},
			},
			{name: "remove-controller", summary: "Remove a voter.", run: removeController, flags: []flag{
				{
					name: "controller-id", aliases: []string{"i"}, arg: "id", bits: 32,
					required: true, help: "Its node ID.",
				},
				{
					name: "controller-directory-id", aliases: []string{"d"}, arg: "id", required: true,
					help: "Its directory ID.",
				},
				{name: "unregister", unsupported: "run 'kafka-cluster unregister-controller' after the removal"},
				dryRun,
			}},
		},
	}
}

type replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

// quorumState is a DescribeQuorum response of a quorum that has a leader.
type quorumState struct {
	kmsg.DescribeQuorumResponseTopicPartition
	leader replicaState
	nodes  []kmsg.DescribeQuorumResponseNode
}

func describeQuorum(ctx context.Context, in *invocation) error {
	switch {
	case in.count("status", "replication") == 2:
		return usagef("Only one of --status or --replication should be specified with describe sub-command")
	case in.count("status", "replication") == 0:
		return usagef("One of --status or --replication must be specified with describe sub-command")
	case in.count("status", "human-readable") == 2:
		return usagef("The option --human-readable is only supported along with --replication")
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	q, err := readQuorum(ctx, c)
	if err != nil {
		return err
	}
	if in.has("replication") {
		printReplication(in, q)
		return nil
	}
	clusterID, _, err := c.describe(ctx, false)
	if err != nil {
		return err
	}
	printQuorumStatus(in, clusterID, q)
	return nil
}

func readQuorum(ctx context.Context, c *cluster) (*quorumState, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      kafka.ClusterMetadataTopic,
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := firstError(resp); err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			for _, voter := range p.CurrentVoters {
				if voter.ReplicaID == p.LeaderID {
					return &quorumState{p, voter, resp.Nodes}, nil
				}
			}
		}
	}
	return nil, errors.New("none of the voters is the leader: try again after the election")
}

func printQuorumStatus(in *invocation, clusterID string, q *quorumState) {
	slowest := slices.MinFunc(q.CurrentVoters, func(a, b replicaState) int {
		return cmp.Compare(a.LogEndOffset, b.LogEndOffset)
	})
	lagMs := q.leader.LastCaughtUpTimestamp - slowest.LastCaughtUpTimestamp
	if slowest.ReplicaID != q.LeaderID && min(q.leader.LastCaughtUpTimestamp, slowest.LastCaughtUpTimestamp) < 0 {
		lagMs = -1
	}
	in.printf("ClusterId:              %s\n", clusterID)
	in.printf("LeaderId:               %d\n", q.LeaderID)
	in.printf("LeaderEpoch:            %d\n", q.LeaderEpoch)
	in.printf("HighWatermark:          %d\n", q.HighWatermark)
	in.printf("MaxFollowerLag:         %d\n", q.leader.LogEndOffset-slowest.LogEndOffset)
	in.printf("MaxFollowerLagTimeMs:   %d\n", lagMs)
	in.printf("CurrentVoters:          %s\n", q.formatReplicas(q.CurrentVoters))
	in.printf("CurrentObservers:       %s\n", q.formatReplicas(q.Observers))
}

func (q *quorumState) formatReplicas(replicas []replicaState) string {
	var objects []string
	for _, r := range replicas {
		fields := fmt.Sprintf(`"id": %d`, r.ReplicaID)
		if id := kafka.UUID(r.ReplicaDirectoryID); !id.IsZero() {
			fields += fmt.Sprintf(`, "directoryId": "%v"`, id)
		}
		var endpoints []string
		for _, node := range q.nodes {
			for _, l := range node.Listeners {
				if node.NodeID == r.ReplicaID {
					endpoints = append(endpoints, strconv.Quote(formatEndpoint(l.Name, l.Host, l.Port)))
				}
			}
		}
		if endpoints != nil {
			fields += `, "endpoints": [` + strings.Join(endpoints, ", ") + "]"
		}
		objects = append(objects, "{"+fields+"}")
	}
	return "[" + strings.Join(objects, ", ") + "]"
}

func formatEndpoint(listener, host string, port uint16) string {
	return listener + "://" + kafka.HostPort(host, port)
}

func printReplication(in *invocation, q *quorumState) {
	formatTime := func(ms int64) any {
		if ms < 0 || !in.has("human-readable") {
			return ms
		}
		return fmt.Sprintf("%d ms ago", max(0, in.env.Now().UnixMilli()-ms))
	}
	rows := [][]any{
		{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"},
	}
	add := func(r replicaState, status string) {
		rows = append(rows, []any{
			r.ReplicaID, kafka.UUID(r.ReplicaDirectoryID), r.LogEndOffset, q.leader.LogEndOffset - r.LogEndOffset,
			formatTime(r.LastFetchTimestamp), formatTime(r.LastCaughtUpTimestamp), status,
		})
	}
	add(q.leader, "Leader")
	for _, r := range q.CurrentVoters {
		if r.ReplicaID != q.LeaderID {
			add(r, "Follower")
		}
	}
	for _, r := range q.Observers {
		add(r, "Observer")
	}
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], len(fmt.Sprint(cell)))
		}
	}
	for _, row := range rows {
		for i, cell := range row {
			in.printf("%-*v\t", widths[i], cell)
		}
		in.println("")
	}
}

func addController(ctx context.Context, in *invocation) error {
	if !in.has("command-config") {
		return usagef("You must supply the configuration file of the controller you are adding when using " +
			"add-controller.")
	}
	properties, err := in.propertiesFile("command-config")
	if err != nil {
		return err
	}
	req, err := addVoterRequest(properties)
	if err != nil {
		return err
	}
	verb := "DRY RUN of adding"
	if !in.has("dry-run") {
		verb = "Added"
		c, err := in.connectToEither(ctx)
		if err != nil {
			return err
		}
		req.TimeoutMillis = c.timeoutMs
		if err := execute(ctx, c, req); err != nil {
			return err
		}
	}
	var endpoints []string
	for _, l := range req.Listeners {
		endpoints = append(endpoints, formatEndpoint(l.Name, l.Host, l.Port))
	}
	in.printf("%s controller %d with directory id %v and endpoints: %s\n",
		verb, req.VoterID, kafka.UUID(req.VoterDirectoryID), strings.Join(endpoints, ", "))
	return nil
}

// addVoterRequest returns the request that adds the controller with the given settings. It reads the directory ID from
// the controller's metadata log directory.
func addVoterRequest(properties map[string]string) (*kmsg.AddRaftVoterRequest, error) {
	const question = "Is this a valid controller configuration file?"
	nodeID, err := strconv.ParseUint(properties["node.id"], 10, 31)
	firstLogDir, _, _ := strings.Cut(properties["log.dirs"], ",")
	dir := cmp.Or(properties["metadata.log.dir"], firstLogDir)
	switch {
	case err != nil:
		return nil, failf("node.id not found in configuration file. %s", question)
	case !strings.Contains(properties["process.roles"], "controller"):
		return nil, failf("process.roles did not contain 'controller' in configuration file. %s", question)
	case dir == "":
		return nil, failf("Neither metadata.log.dir nor log.dirs were found. %s", question)
	case properties["controller.listener.names"] == "":
		return nil, failf("controller.listener.names was not found. %s", question)
	}
	meta, err := readMetaProperties(dir)
	if err != nil {
		return nil, cmdline.WithHint(failf("Unable to read meta.properties from %s", dir),
			"run the script on the controller's machine, after formatting its storage: %v", err)
	}
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID = int32(nodeID)
	if req.VoterDirectoryID, err = kafka.ParseUUID(meta["directory.id"]); err != nil {
		return nil, failf("No directory id found in %s", dir)
	}
	req.Listeners, err = controllerListeners(properties)
	return req, err
}

// controllerListeners returns the addresses of a controller. Advertised listeners take precedence.
func controllerListeners(properties map[string]string) ([]kmsg.AddRaftVoterRequestListener, error) {
	addresses := map[string]string{}
	for _, listener := range splitList(properties["listeners"] + "," + properties["advertised.listeners"]) {
		name, address, _ := strings.Cut(strings.TrimSpace(listener), "://")
		addresses[strings.ToUpper(name)] = address
	}
	var listeners []kmsg.AddRaftVoterRequestListener
	for _, name := range splitList(properties["controller.listener.names"]) {
		name = strings.ToUpper(strings.TrimSpace(name))
		host, portText, splitErr := net.SplitHostPort(addresses[name])
		port, portErr := strconv.ParseUint(portText, 10, 16)
		if splitErr != nil || portErr != nil {
			return nil, failf("Cannot find information about controller listener name: %s", name)
		}
		listeners = append(listeners,
			kmsg.AddRaftVoterRequestListener{Name: name, Host: cmp.Or(host, "localhost"), Port: uint16(port)})
	}
	return listeners, nil
}

func removeController(ctx context.Context, in *invocation) error {
	id := in.int32("controller-id")
	if id < 0 {
		return usagef("Invalid negative --controller-id: %d", id)
	}
	directoryID, err := kafka.ParseUUID(in.value("controller-directory-id"))
	if err != nil {
		return usagef("Failed to parse --controller-directory-id: %v", err)
	}
	verb := "DRY RUN of removing"
	if !in.has("dry-run") {
		verb = "Removed"
		c, err := in.connectToEither(ctx)
		if err != nil {
			return err
		}
		resp, err := admin.RequestVoterRemoval(ctx, c, id, directoryID)
		if err != nil {
			return err
		}
		if err := client.ExplainCode(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return err
		}
	}
	in.printf("%s  KRaft controller %d with directory id %v\n", verb, id, directoryID)
	return nil
}
