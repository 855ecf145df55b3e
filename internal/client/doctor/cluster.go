package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// cluster adds what several checks derive from the facts.
type cluster struct {
	*Facts
	nodes []node
	// brokers holds the nodes with the broker role.
	brokers []node
	topics  map[string]*admin.TopicInventory
	// movesOf holds the moves between brokers by topic.
	movesOf map[string][]admin.Reassignment
	// local is the value of Report.Local.
	local bool
}

// node adds what is known about a node from its report or, if it makes none, from its configuration.
type node struct {
	admin.NodeInventory
	// software is the name and version of the node's software, or "" if it is unknown.
	software string
	// listeners is nil if the listeners and access are unknown.
	listeners []nodetag.Listener
	access    nodetag.Access
}

func newCluster(facts *Facts) *cluster {
	c := &cluster{Facts: facts, topics: map[string]*admin.TopicInventory{}, local: true}
	for i := range facts.Topics {
		c.topics[facts.Topics[i].Name] = &facts.Topics[i]
	}
	c.movesOf = map[string][]admin.Reassignment{}
	for _, move := range facts.Moves.Value {
		if move.LogDir == nil {
			c.movesOf[move.Topic] = append(c.movesOf[move.Topic], move)
		}
	}
	for _, inventory := range facts.Nodes {
		n := newNode(inventory)
		c.nodes = append(c.nodes, n)
		if n.Broker {
			c.brokers = append(c.brokers, n)
		}
		c.local = c.local && n.isLocal()
	}
	return c
}

func newNode(inventory admin.NodeInventory) node {
	n := node{NodeInventory: inventory}
	if r := n.Report; r != nil {
		n.software, n.listeners, n.access = "Moldau "+r.Version, r.Listeners, r.Access
	} else if n.Configs != nil {
		n.software = "Apache Kafka " + n.Version
		n.listeners, n.access = configuredListeners(n.Configs), nodetag.AccessOf(config.Policy(n.Configs))
	}
	return n
}

// isLocal reports whether only its own machine can reach the node. If the listeners are unknown, the advertised host
// decides.
func (n *node) isLocal() bool {
	if n.listeners == nil {
		return config.IsLoopback(n.Host)
	}
	return !slices.ContainsFunc(n.listeners, func(l nodetag.Listener) bool { return l.Remote })
}

// configuredListeners returns the Kafka listeners in the configuration of a broker, or nil if they cannot be parsed.
func configuredListeners(configs map[string]string) (all []nodetag.Listener) {
	protocols := map[string]config.SecurityProtocol{}
	for _, name := range splitList(configs["controller.listener.names"]) {
		protocols[strings.ToUpper(name)] = config.Plaintext // This is Kafka's default for a controller listener.
	}
	for _, entry := range splitList(configs["listener.security.protocol.map"]) {
		name, text, _ := strings.Cut(entry, ":")
		if protocol, ok := config.ParseSecurityProtocol(text); ok {
			protocols[strings.ToUpper(name)] = protocol
		}
	}
	listeners, err := config.ParseListeners(splitList(configs["listeners"]), protocols, false)
	if err != nil {
		return nil
	}
	for _, l := range listeners {
		clientAuth, ok := configs["listener.name."+strings.ToLower(l.Name)+".ssl.client.auth"]
		if !ok {
			clientAuth = configs["ssl.client.auth"]
		}
		all = append(all, nodetag.KafkaListener(l, clientAuth))
	}
	return all
}

func splitList(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// unlessLocal returns the severity of a lack of redundancy, which does not matter on a development machine.
func (c *cluster) unlessLocal(severity Severity) Severity {
	if c.local {
		return Info
	}
	return severity
}

// targetReplicas returns the replicas of each partition of a topic, as they will be after the moves in progress.
func (c *cluster) targetReplicas(t *admin.TopicInventory) [][]int32 {
	all := make([][]int32, len(t.Partitions))
	for i, p := range t.Partitions {
		all[i] = p.Replicas
	}
	for _, move := range c.movesOf[t.Name] {
		if int(move.Partition) < len(all) {
			all[move.Partition] = slices.DeleteFunc(slices.Clone(move.Replicas), func(id int32) bool {
				return slices.Contains(move.Removing, id)
			})
		}
	}
	return all
}

// replicationFactor returns the smallest number of replicas that a partition of the topic has.
func (c *cluster) replicationFactor(t *admin.TopicInventory) int {
	n := 0
	for i, replicas := range c.targetReplicas(t) {
		if i == 0 || len(replicas) < n {
			n = len(replicas)
		}
	}
	return n
}

// omitHiddenTopics records a gap if the cluster has topics that the user may not describe. The metadata leaves such
// topics out, but the log directories list them.
func (e *examination) omitHiddenTopics() {
	hidden := map[string]bool{}
	for _, b := range e.brokers {
		if errors.Is(b.DirsErr, admin.ErrUnauthorized) {
			e.omitAll("the user may not see all topics, and lacks the Describe permission on the cluster to find out")
			return
		}
		if b.listeners != nil && !b.access.Authorizer {
			continue // The broker hides nothing. A topic without metadata has just been created or deleted.
		}
		for _, dir := range b.Dirs {
			for name := range dir.Topics {
				if e.topics[name] == nil && name != kafka.ClusterMetadataTopic {
					hidden[name] = true
				}
			}
		}
	}
	if len(hidden) > 0 {
		e.omitAll(human.Count(len(hidden), "topic") + " that the user may not describe")
	}
}

// topicsWithSettings returns the topics whose settings are known, and records a gap for the others.
func (e *examination) topicsWithSettings() (known []*admin.TopicInventory) {
	e.omitHiddenTopics()
	for i := range e.Topics {
		if t := &e.Topics[i]; t.Settings != nil {
			known = append(known, t)
		} else {
			e.omit("topic", t.Name, explain(t.SettingsErr, "DescribeConfigs permission"))
		}
	}
	return known
}

// These are the permissions that explain names.
const (
	describeCluster        = "Describe permission on the cluster"
	describeClusterConfigs = "DescribeConfigs permission on the cluster"
)

// explain returns the reason why a request has failed. permission is the one that the request needs.
func explain(err error, permission string) string {
	switch rejection, isRejection := errors.AsType[*kafka.Error](err); {
	case errors.Is(err, admin.ErrUnauthorized):
		return "the user lacks the " + permission
	case errors.Is(err, nodetag.ErrUnsupported), errors.Is(err, rpc.ErrUnsupported):
		return "this needs Moldau 0.2 or later"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // Gather cancels late requests.
		return "the request has timed out"
	case isRejection:
		return strings.TrimSuffix(rejection.Message, ".")
	default:
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
}

// omitUnreported records that a check lacks the report of a node.
func (e *examination) omitUnreported(n *node) {
	e.omitNode(n.NodeID, explain(n.ReportErr, describeClusterConfigs))
}

// omitUnknownControllers records a gap if the controllers that are not brokers cannot be listed.
func (e *examination) omitUnknownControllers() {
	switch {
	case e.Quorum == nil:
		e.omitAll("the controllers are unknown: this needs a KRaft cluster and the " + describeCluster)
	case e.Quorum.LeaderID < 0:
		e.omitAll("the controllers are unknown: " + admin.ErrNoController.Error())
	}
}
