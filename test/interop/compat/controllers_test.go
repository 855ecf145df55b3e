//go:build e2e

package compat

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/apachekafka"
)

// controllerScenarios ask the controller's listener. Whom they register is gone afterwards.
func controllerScenarios() []scenario {
	return []scenario{
		{name: "Topics and configurations, on the controller's listener", run: controllerAdmin},
		{name: "Controllers: the life of a broker", run: brokerLife},
		{name: "Controllers: the voters of the quorum", run: voters},
		{name: "Controllers: the metadata log", run: metadataLog},
		{name: "Controllers: what brokers forward", run: forwarded},
	}
}

// atController is the same client at the controller's listener of the node.
func (c *client) atController() *client {
	return &client{ctx: c.ctx, node: c.node.atController, clientID: c.clientID, script: c.script}
}

func controllerAdmin(c *client) {
	at := c.atController()
	defer at.close()
	for _, endpoint := range []int8{0, 1, 2, 3} {
		at.each(fmt.Sprintf("describe the cluster, endpoint type %d", endpoint), 0, 2, func(v int16) kmsg.Request {
			req := kmsg.NewPtrDescribeClusterRequest()
			if v >= 1 {
				req.EndpointType = endpoint
			}
			return req
		})
	}
	at.each("versions", 0, 6, func(int16) kmsg.Request { return apiVersions("compat", "1") })
	at.ask("create", createTopic("at-controller", nil))
	at.ask("create again", createTopic("at-controller", nil))
	c.awaitTopic("at-controller", 1)
	at.ask("describe configs", describeResource(kmsg.ConfigResourceTypeTopic, "at-controller"))
	set := kmsg.IncrementalAlterConfigOpSet
	at.ask("alter", alterKey(kmsg.ConfigResourceTypeTopic, "at-controller", "retention.ms", set, kmsg.StringPtr("1000")))
	at.ask("alter to nonsense", alterKey(kmsg.ConfigResourceTypeTopic, "at-controller", "retention.ms", set, kmsg.StringPtr("x")))
	at.ask("alter what is not there", alterKey(kmsg.ConfigResourceTypeTopic, "at-controller-not", "retention.ms", set, kmsg.StringPtr("1000")))
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.SetVersion(3)
	grow.TimeoutMillis = 10_000
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "at-controller", Count: 2}}
	at.ask("two partitions", grow)
	at.ask("two partitions again", grow)
	name := "at-controller"
	gone := kmsg.NewPtrDeleteTopicsRequest()
	gone.SetVersion(6)
	gone.TimeoutMillis, gone.Topics = 10_000, []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	at.ask("delete", gone)
	at.ask("delete again", gone)
}

// foreignNode is the id of the nodes that the scripts register: there are none.
const foreignNode = 77

// features are those that the node supports: who registers must support the same.
func (c *client) features() []kmsg.ApiVersionsResponseSupportedFeature {
	versions := apiVersions("compat", "1")
	versions.SetVersion(4)
	return c.quiet(versions).(*kmsg.ApiVersionsResponse).SupportedFeatures
}

// registration is that of the broker foreignNode.
func (c *client) registration() *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID, req.ClusterID, req.IncarnationID, req.LogDirs = foreignNode, c.node.clusterID, [16]byte{1}, [][16]byte{{foreignNode}}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "PLAINTEXT", Host: "localhost", Port: 1}}
	for _, f := range c.features() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: f.MaxVersion})
	}
	return req
}

func brokerLife(c *client) {
	at := c.atController()
	defer at.close()
	topic := c.create("not-its-own", 1)
	const newest = 4
	register := func(name string, change func(*kmsg.BrokerRegistrationRequest)) {
		req := at.registration()
		req.SetVersion(newest)
		change(req)
		at.ask(name, req)
	}
	register("register in another cluster", func(r *kmsg.BrokerRegistrationRequest) { r.ClusterID = "another" })
	register("register without features", func(r *kmsg.BrokerRegistrationRequest) { r.Features = nil })
	register("register without log directories", func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = nil })
	register("register with a reserved directory id", func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = [][16]byte{{15: 1}} })
	at.each("register", 0, newest, func(int16) kmsg.Request { return at.registration() })
	req := at.registration()
	req.SetVersion(newest)
	epoch := at.quiet(req).(*kmsg.BrokerRegistrationResponse).BrokerEpoch

	heartbeat := func(epoch, offset int64, fence, stop bool) func(int16) kmsg.Request {
		return func(int16) kmsg.Request {
			req := kmsg.NewPtrBrokerHeartbeatRequest()
			req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset, req.WantFence, req.WantShutdown = foreignNode, epoch, offset, fence, stop
			return req
		}
	}
	at.each("heartbeat of a broker that has not caught up", 0, 2, heartbeat(epoch, 0, false, false))
	at.each("heartbeat of one that has", 0, 2, heartbeat(epoch, 1<<40, true, false))
	at.each("heartbeat of another epoch", 0, 2, heartbeat(epoch+1, 0, true, false))
	register("register another incarnation", func(r *kmsg.BrokerRegistrationRequest) { r.IncarnationID = [16]byte{2} })

	for _, e := range []int64{epoch, epoch + 1} {
		step := func(what string) string { return fmt.Sprintf("%s, epoch %+d", what, e-epoch) }
		ids := kmsg.NewPtrAllocateProducerIDsRequest()
		ids.BrokerID, ids.BrokerEpoch = foreignNode, e
		at.ask(step("producer ids"), ids)
		at.each(step("change ISRs that are another's"), 2, 3, func(v int16) kmsg.Request {
			p := kmsg.NewAlterPartitionRequestTopicPartition()
			if v < 3 {
				p.NewISR = []int32{foreignNode}
			} else {
				p.NewEpochISR = []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{{BrokerID: foreignNode, BrokerEpoch: e}}
			}
			req := kmsg.NewPtrAlterPartitionRequest()
			req.BrokerID, req.BrokerEpoch = foreignNode, e
			for _, id := range [][16]byte{topic, {1}} {
				req.Topics = append(req.Topics, kmsg.AlterPartitionRequestTopic{TopicID: id, Partitions: []kmsg.AlterPartitionRequestTopicPartition{p}})
			}
			return req
		})
		assign := kmsg.NewPtrAssignReplicasToDirsRequest()
		assign.BrokerID, assign.BrokerEpoch = foreignNode, e
		at.ask(step("assign nothing to directories"), assign)
		directory := kmsg.AssignReplicasToDirsRequestDirectory{ID: [16]byte{foreignNode}}
		for _, id := range [][16]byte{topic, {1}} {
			directory.Topics = append(directory.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{
				TopicID: id, Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: 0}, {Partition: 1}},
			})
		}
		assign.Directories = append(assign.Directories, directory)
		at.ask(step("assign another's replicas to directories"), assign)
	}

	at.each("heartbeat of a broker that stops", 0, 2, heartbeat(epoch, 1<<40, false, true))
	gone := kmsg.NewPtrUnregisterBrokerRequest()
	gone.BrokerID = foreignNode
	c.ask("unregister", gone)
	c.ask("unregister again", gone)
	at.quiet(req)
	at.ask("unregister, on the controller's listener", gone)
	at.ask("unregister again, on the controller's listener", gone)
	at.ask("heartbeat of nobody", heartbeat(epoch, 0, false, false)(0))
}

// quorum is what the scripts have to know of the only voter.
type quorum struct {
	epoch     int32
	directory [16]byte
	listener  kmsg.DescribeQuorumResponseNodeListener
}

func (c *client) quorum() quorum {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.SetVersion(2)
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp := c.quiet(req).(*kmsg.DescribeQuorumResponse)
	p := resp.Topics[0].Partitions[0]
	return quorum{epoch: p.LeaderEpoch, directory: p.CurrentVoters[0].ReplicaDirectoryID, listener: resp.Nodes[0].Listeners[0]}
}

func voters(c *client) {
	at := c.atController()
	defer at.close()
	register := kmsg.NewPtrControllerRegistrationRequest()
	register.ControllerID, register.IncarnationID = foreignNode, [16]byte{1}
	register.Listeners = []kmsg.ControllerRegistrationRequestListener{{Name: "CONTROLLER", Host: "localhost", Port: 1}}
	for _, f := range c.features() {
		register.Features = append(register.Features, kmsg.ControllerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: f.MaxVersion})
	}
	unregister := func(id int32) kmsg.Request {
		req := kmsg.NewPtrUnregisterControllerRequest()
		req.ControllerID = id
		return req
	}
	for _, asked := range []*client{c, at} {
		at.ask("register a controller", register)
		asked.ask("unregister it", unregister(foreignNode))
		asked.ask("unregister it again", unregister(foreignNode))
		asked.ask("unregister the active one", unregister(apachekafka.NodeID))
	}

	known := at.quorum()
	another := "another"
	for _, voter := range []struct {
		name      string
		cluster   *string
		id        int32
		directory [16]byte
		listener  string
		// refused tells that the leader does not have to ask the voter, which it is itself: Apache Kafka ends then.
		refused bool
	}{
		{"the only voter", &c.node.clusterID, apachekafka.NodeID, known.directory, known.listener.Name, false},
		{"of another cluster", &another, apachekafka.NodeID, known.directory, known.listener.Name, true},
		{"without an id", nil, -1, known.directory, known.listener.Name, true},
		{"without a directory", nil, apachekafka.NodeID, [16]byte{}, known.listener.Name, true},
		{"of another directory", nil, apachekafka.NodeID, [16]byte{1}, known.listener.Name, false},
		{"of another listener", nil, apachekafka.NodeID, known.directory, "ANOTHER", true},
	} {
		for _, asked := range []*client{c, at} {
			asked.each("add a voter: "+voter.name, 0, 1, func(int16) kmsg.Request {
				req := kmsg.NewPtrAddRaftVoterRequest()
				req.ClusterID, req.TimeoutMillis, req.VoterID, req.VoterDirectoryID = voter.cluster, 5000, voter.id, voter.directory
				req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: voter.listener, Host: known.listener.Host, Port: known.listener.Port}}
				return req
			})
			if voter.directory != known.directory || voter.cluster == &another || voter.id < 0 {
				remove := kmsg.NewPtrRemoveRaftVoterRequest()
				remove.ClusterID, remove.VoterID, remove.VoterDirectoryID = voter.cluster, voter.id, voter.directory
				asked.ask("remove a voter: "+voter.name, remove)
			}
		}
		for _, epoch := range []int32{-1, 0, 1} {
			if epoch == 0 && !voter.refused {
				continue
			}
			update := kmsg.NewPtrUpdateRaftVoterRequest()
			update.ClusterID, update.VoterID, update.VoterDirectoryID = voter.cluster, voter.id, voter.directory
			update.CurrentLeaderEpoch, update.KRaftVersionFeature.MaxSupportedVersion = known.epoch+epoch, 1
			update.Listeners = []kmsg.UpdateRaftVoterRequestListener{{Name: voter.listener, Host: known.listener.Host, Port: known.listener.Port}}
			at.ask(fmt.Sprintf("update a voter: %s, epoch %+d", voter.name, epoch), update)
		}
	}
}

// metadataTopic is the metadata log, which has the same id everywhere.
const metadataTopic = "__cluster_metadata"

func metadataLog(c *client) {
	at := c.atController()
	defer at.close()
	known := at.quorum()
	fetch := func(change func(*kmsg.FetchRequest, *kmsg.FetchRequestTopicPartition)) func(int16) kmsg.Request {
		return func(int16) kmsg.Request {
			req := kmsg.NewPtrFetchRequest()
			req.ReplicaID, req.MaxBytes = -1, 1<<20
			p := kmsg.NewFetchRequestTopicPartition()
			p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.PartitionMaxBytes = known.epoch, 0, 1<<20
			req.Topics = []kmsg.FetchRequestTopic{{Topic: metadataTopic, TopicID: [16]byte{15: 1}, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
			change(req, &req.Topics[0].Partitions[0])
			return req
		}
	}
	for _, test := range []struct {
		name   string
		change func(*kmsg.FetchRequest, *kmsg.FetchRequestTopicPartition)
	}{
		{"from the beginning", func(*kmsg.FetchRequest, *kmsg.FetchRequestTopicPartition) {}},
		{"with an old epoch", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.CurrentLeaderEpoch-- }},
		{"with a new epoch", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.CurrentLeaderEpoch++ }},
		{"from behind the end", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) {
			p.FetchOffset, p.LastFetchedEpoch = 1<<40, known.epoch
		}},
		{"from before the beginning", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.FetchOffset = -1 }},
		{"after records of no epoch", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.LastFetchedEpoch = -1 }},
		{"another partition", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.Partition = 1 }},
		{"another topic", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) { r.Topics[0].TopicID = [16]byte{1} }},
		{"in a session", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) { r.SessionID, r.SessionEpoch = 5, 1 }},
		{"what is named twice", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) {
			r.Topics = append(r.Topics, r.Topics[0])
		}},
		{"nothing", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) { r.Topics = nil }},
		{"no byte, which is a batch more", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) { r.MaxBytes = 0 }},
	} {
		at.each("fetch "+test.name, 4, 18, fetch(test.change))
	}
	snapshot := func(topic string, partition, epoch int32, offset int64) func(int16) kmsg.Request {
		return func(int16) kmsg.Request {
			p := kmsg.NewFetchSnapshotRequestTopicPartition()
			p.Partition, p.CurrentLeaderEpoch, p.SnapshotID.EndOffset = partition, epoch, offset
			req := kmsg.NewPtrFetchSnapshotRequest()
			req.ReplicaID, req.MaxBytes = -1, 1<<20
			req.Topics = []kmsg.FetchSnapshotRequestTopic{{Topic: topic, Partitions: []kmsg.FetchSnapshotRequestTopicPartition{p}}}
			return req
		}
	}
	at.each("the snapshot of the beginning, which is nobody else's", 0, 1, snapshot(metadataTopic, 0, known.epoch, 0))
	at.each("a snapshot that is not there", 0, 1, snapshot(metadataTopic, 0, known.epoch, 1))
	at.each("a snapshot, with an old epoch", 0, 1, snapshot(metadataTopic, 0, known.epoch-1, 1))
	at.each("a snapshot, with a new epoch", 0, 1, snapshot(metadataTopic, 0, known.epoch+1, 1))
	at.each("a snapshot of another partition", 0, 1, snapshot(metadataTopic, 1, known.epoch, 1))
	at.each("a snapshot of another topic", 0, 1, snapshot("orders", 0, known.epoch, 1))
}

// forwarded sends requests as brokers do for their clients.
func forwarded(c *client) {
	at := c.atController()
	defer at.close()
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	list.TimeoutMillis = 10_000
	gone := kmsg.NewPtrDeleteTopicsRequest()
	gone.SetVersion(4)
	gone.TimeoutMillis, gone.TopicNames = 10_000, []string{"forwarded-not"}
	whole := func(*kmsg.EnvelopeRequest) {}
	for _, test := range []struct {
		name   string
		inner  kmsg.Request
		change func(*kmsg.EnvelopeRequest)
	}{
		{"a request", list, whole},
		{"a request that is refused", gone, whole},
		{"what brokers answer themselves", kmsg.NewPtrHeartbeatRequest(), whole},
		{"what is not forwarded", kmsg.NewPtrDescribeClusterRequest(), whole},
		{"half a request", gone, func(r *kmsg.EnvelopeRequest) { r.RequestData = r.RequestData[:len(r.RequestData)-3] }},
		{"half a header", gone, func(r *kmsg.EnvelopeRequest) { r.RequestData = r.RequestData[:7] }},
		{"half a principal", list, func(r *kmsg.EnvelopeRequest) { r.RequestPrincipal = r.RequestPrincipal[:7] }},
		{"half an address", list, func(r *kmsg.EnvelopeRequest) { r.ClientHostAddress = r.ClientHostAddress[:3] }},
	} {
		req := kmsg.NewPtrEnvelopeRequest()
		req.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID("forwarded")).AppendRequest(nil, test.inner, 42)[4:]
		req.RequestPrincipal = []byte("\x00\x00\x05User\x0aANONYMOUS\x00\x00")
		req.ClientHostAddress = []byte{127, 0, 0, 1}
		test.change(req)
		at.ask(test.name, req)
	}
}
