package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func newCluster(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show health, nodes, versions, features and disks of a cluster",
		Long:  "Show the nodes of a cluster and their health, its APIs and features, and its log\ndirectories.",
		Example: `  moldau cluster status
  moldau cluster health --wait 30s
  moldau cluster nodes
  moldau cluster log-dirs`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(
		t.newClusterStatus(), t.newClusterHealth(), t.newClusterDescribe(), t.newClusterNodes(), t.newClusterFeatures(), t.newClusterAPIVersions(), t.newClusterLogDirs(),
		t.newClusterUnregister(), t.newClusterCheckMigration(),
	)
	return cmd
}

// Node describes a broker or a controller.
type Node struct {
	NodeID     int32   `json:"nodeId"`
	Host       string  `json:"host"`
	Port       int32   `json:"port"`
	Rack       *string `json:"rack"`
	Broker     bool    `json:"broker"`
	Controller bool    `json:"controller"`
	// Active indicates that the node is the active controller.
	Active bool `json:"activeController"`
	Fenced bool `json:"fenced"`
	// Unreachable indicates that the broker is not fenced but does not respond.
	Unreachable bool `json:"unreachable,omitempty"`
	// Version is the Kafka release that the broker is compatible with.
	Version string `json:"kafkaVersion"`
	Leaders int    `json:"leaders"`
	// PreferredLeaders is the number of partitions that the broker leads when all brokers are up.
	PreferredLeaders int    `json:"preferredLeaders"`
	Replicas         int    `json:"replicas"`
	SizeBytes        *int64 `json:"sizeBytes"`
}

func (n *Node) roles() string {
	switch {
	case n.Broker && n.Active:
		return "broker, active controller"
	case n.Broker && n.Controller:
		return "broker, controller"
	case n.Active:
		return "active controller"
	case n.Controller:
		return "controller"
	default:
		return "broker"
	}
}

// Address returns the node's host:port, or "" if it is unknown.
func (n *Node) Address() string {
	if n.Host == "" {
		return ""
	}
	return net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port)))
}

func (n *Node) paintState(env *cmdline.Env) string {
	switch {
	case n.Fenced:
		return env.Bad("fenced")
	case n.Unreachable:
		return env.Bad("unreachable")
	case !n.Broker:
		return ""
	default:
		return env.Good("up")
	}
}

// overview is the information that a cluster reports about itself.
type overview struct {
	ClusterID string
	Nodes     []Node
	Topics    kadm.TopicDetails
	// Features is nil if no broker reported its features.
	Features []Feature
	// Quorum is nil if the cluster does not report its quorum.
	Quorum *Quorum
	// MinISR holds min.insync.replicas of the under-replicated topics, as far as it could be read.
	MinISR map[string]int
}

// readOverview reads the nodes, topics, features and quorum. It omits information that the cluster is too old to
// provide or that the user may not read.
func (s *session) readOverview(ctx context.Context) (*overview, error) {
	metadata, err := s.admin.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	o := &overview{ClusterID: metadata.Cluster, Topics: metadata.Topics}
	if o.Nodes, err = s.brokers(ctx, metadata); err != nil {
		return nil, err
	}
	versions, err := s.admin.ApiVersions(ctx)
	if ignorePartial(err) != nil {
		return nil, err
	}
	for i := range o.Nodes {
		if v, ok := versions[o.Nodes[i].NodeID]; ok && v.Err == nil {
			o.Nodes[i].Version = kafkaRelease(v.Raw())
			o.Features = parseFeatures(v.Raw())
		} else if ok {
			o.Nodes[i].Unreachable = !o.Nodes[i].Fenced
		}
	}
	if !s.mayDescribeCluster(ctx) {
		return o, nil
	}
	if o.Quorum, err = s.readQuorum(ctx); err == nil {
		o.addControllers()
	} else if errors.Is(err, ErrNoController) {
		o.Quorum = &Quorum{LeaderID: -1, LeaderEpoch: -1, HighWatermark: -1, Replicas: []QuorumReplica{}}
	}
	return o, nil
}

// brokers returns the brokers of the cluster, sorted by ID. It includes fenced brokers if the cluster reports them
// (Kafka 4.0 and later).
func (s *session) brokers(ctx context.Context, metadata kadm.Metadata) ([]Node, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType, req.IncludeFencedBrokers = 1, true
	resp, err := requestAnyBroker(ctx, s.client, req, (*kmsg.DescribeClusterRequest).RequestWith)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	var nodes []Node
	if err == nil {
		for _, b := range resp.Brokers {
			nodes = append(nodes, Node{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack, Broker: true, Fenced: b.IsFenced})
		}
	} else {
		for _, b := range metadata.Brokers {
			nodes = append(nodes, Node{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack, Broker: true})
		}
	}
	if len(nodes) == 0 {
		return nil, errors.New("the cluster has no broker that is ready")
	}
	for i := range nodes {
		for _, d := range metadata.Topics {
			for _, p := range d.Partitions {
				if p.Leader == nodes[i].NodeID {
					nodes[i].Leaders++
				}
				if slices.Contains(p.Replicas, nodes[i].NodeID) {
					nodes[i].Replicas++
				}
				if preferredLeader(p) == nodes[i].NodeID {
					nodes[i].PreferredLeaders++
				}
			}
		}
	}
	slices.SortFunc(nodes, func(a, b Node) int { return int(a.NodeID) - int(b.NodeID) })
	return nodes, nil
}

// addControllers marks the nodes that are controllers, and adds the controllers that are not brokers.
func (o *overview) addControllers() {
	for _, r := range o.Quorum.Replicas {
		if !r.Voter {
			continue
		}
		at := slices.IndexFunc(o.Nodes, func(n Node) bool { return n.NodeID == r.NodeID })
		if at < 0 {
			at = len(o.Nodes)
			controller := Node{NodeID: r.NodeID}
			if len(r.Endpoints) > 0 {
				controller.Host, controller.Port = r.Endpoints[0].Host, int32(r.Endpoints[0].Port)
			}
			o.Nodes = append(o.Nodes, controller)
		}
		o.Nodes[at].Controller, o.Nodes[at].Active = true, r.NodeID == o.Quorum.LeaderID
	}
}

func (o *overview) health() (partitions int, h TopicHealth) {
	for _, d := range o.Topics {
		partitions += len(d.Partitions)
		one := healthOf(d)
		h.Offline += one.Offline
		h.UnderReplicated += one.UnderReplicated
	}
	return partitions, h
}

// kafkaRelease returns the Kafka release that a broker is compatible with. It uses the highest supported
// metadata.version or, for brokers without that feature, the supported request versions.
func kafkaRelease(r *kmsg.ApiVersionsResponse) string {
	for _, f := range parseFeatures(r) {
		if f.Feature != metadataVersion {
			continue
		}
		if name, _, ok := strings.Cut(kversion.FeatureLevelDescription(f.Feature, f.Max), "-IV"); ok {
			return name
		}
	}
	return kversion.FromApiVersionsResponse(r).VersionGuess()
}

// metadataVersion is the feature that determines which records the metadata log may contain.
const metadataVersion = "metadata.version"

func (t *commandGroup) newClusterDescribe() *cobra.Command {
	return &cobra.Command{
		Use:     "describe",
		Aliases: []string{"desc", "info", "show", "id"},
		Short:   "Show the cluster in a few lines: id, controller, versions, health",
		Long: `Show the cluster in a few lines: its id, the active controller, brokers, versions,
the number of topics and partitions, and whether all partitions are healthy.

The version of Kafka is the release that the newest metadata.version which the
brokers support belongs to.`,
		Example: `  moldau cluster describe
  moldau cluster describe -o json | jq -r .clusterId`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterDescribe),
	}
}

// ClusterDescription summarizes a cluster. Controller and Metadata are nil if they are unknown.
type ClusterDescription struct {
	ClusterID    string      `json:"clusterId"`
	Controller   *int32      `json:"activeController"`
	Brokers      int         `json:"brokers"`
	Fenced       int         `json:"fencedBrokers"`
	Controllers  int         `json:"controllers"`
	KafkaVersion string      `json:"kafkaVersion"`
	Metadata     *int16      `json:"metadataVersion"`
	Topics       int         `json:"topics"`
	Partitions   int         `json:"partitions"`
	Health       TopicHealth `json:"health"`
}

func clusterDescribe(ctx context.Context, s *session, _ []string) error {
	o, err := s.readOverview(ctx)
	if err != nil {
		return err
	}
	partitions, health := o.health()
	d := ClusterDescription{ClusterID: o.ClusterID, Topics: len(o.Topics), Partitions: partitions, Health: health}
	if o.Quorum != nil && o.Quorum.LeaderID >= 0 {
		d.Controller = &o.Quorum.LeaderID
	}
	for _, n := range o.Nodes {
		if n.Broker {
			d.Brokers++
			d.KafkaVersion = n.Version
		}
		if n.Fenced {
			d.Fenced++
		}
		if n.Controller {
			d.Controllers++
		}
	}
	metadata := ""
	for _, f := range o.Features {
		if f.Feature == metadataVersion && f.Level != nil {
			d.Metadata, metadata = f.Level, f.levelText()
		}
	}
	return s.out.Write(d, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add("Cluster id", s.env.Bold(d.ClusterID))
		facts.Add("Controller", number(d.Controller))
		brokers := strconv.Itoa(d.Brokers)
		if d.Fenced > 0 {
			brokers += ", " + s.env.Bad(fmt.Sprintf("%d of them fenced", d.Fenced))
		}
		facts.Add("Brokers", brokers)
		facts.Add("Controllers", known(int64(d.Controllers)))
		facts.Add("Kafka version", d.KafkaVersion)
		facts.Add("metadata.version", metadata)
		facts.Add("Topics", d.Topics)
		facts.Add("Partitions", d.Partitions)
		facts.Add("Health", health.paint(s.env))
		return facts.Write()
	})
}

func (t *commandGroup) newClusterNodes() *cobra.Command {
	return &cobra.Command{
		Use:     "nodes",
		Aliases: []string{"brokers", "ls", "list"},
		Short:   "List brokers and controllers with their partitions and sizes",
		Long:    "List the brokers and controllers of the cluster with address, rack and role. For each\nbroker, show how many partitions it leads, how many replicas it has, and their size.\n\nA fenced broker is registered but does not serve clients, because it is starting, is\nstopping, or cannot reach the controller.",
		Example: `  moldau cluster nodes
  moldau cluster nodes -o json | jq '.[] | select(.fenced)'`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterNodes),
	}
}

func clusterNodes(ctx context.Context, s *session, _ []string) error {
	o, err := s.readOverview(ctx)
	if err != nil {
		return err
	}
	if dirs, err := s.admin.DescribeAllLogDirs(ctx, nil); ignorePartial(err) == nil {
		for i := range o.Nodes {
			if described, ok := dirs[o.Nodes[i].NodeID]; ok && described.Error() == nil {
				size := int64(0)
				described.Each(func(d kadm.DescribedLogDir) { size += d.Size() })
				o.Nodes[i].SizeBytes = &size
			}
		}
	}
	return s.out.Write(o.Nodes, func() error {
		table := cmdline.NewTable(s.env, ">NODE", "ADDRESS", "RACK", "ROLE", "STATE", ">LEADERS", ">REPLICAS", ">SIZE", "KAFKA")
		for _, n := range o.Nodes {
			leaders, replicas := any(n.Leaders), any(n.Replicas)
			if !n.Broker {
				leaders, replicas = "", ""
			}
			table.Row(n.NodeID, n.Address(), orEmpty(n.Rack), n.roles(), n.paintState(s.env), leaders, replicas, knownSize(orUnknown(n.SizeBytes)), n.Version)
		}
		return table.Write()
	})
}
