//go:build e2e

package compat

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/apachekafka"
)

// controllerScenarios returns the scenarios for the controller listener. They unregister every node that they register.
func controllerScenarios() []scenario {
	return []scenario{
		{name: "Topics and configurations, on the controller's listener", run: controllerAdmin},
		{name: "Controllers: broker lifecycle", run: brokerLifecycle},
		{name: "Controllers: quorum voters", run: voters},
		{name: "Controllers: the metadata log", run: metadataLog},
		{name: "Controllers: forwarded requests", run: sendEnvelopes},
	}
}

// atController returns a client that connects to the node's controller listener. Its responses are recorded together
// with those of c.
func (c *client) atController() *client {
	return &client{ctx: c.ctx, node: c.node.atController, clientID: c.clientID, script: c.script}
}

func controllerAdmin(c *client) {
	at := c.atController()
	defer at.close()
	for _, endpoint := range []int8{0, 1, 2, 3} {
		at.callEachVersion(fmt.Sprintf("describe the cluster, endpoint type %d", endpoint), 0, 2,
			func(v int16) kmsg.Request {
				req := kmsg.NewPtrDescribeClusterRequest()
				if v >= 1 {
					req.EndpointType = endpoint
				}
				return req
			})
	}
	at.callEachVersion("versions", 0, 6, func(int16) kmsg.Request { return apiVersions("compat", "1") })
	at.call("create", createTopic("at-controller", nil))
	at.call("create again", createTopic("at-controller", nil))
	c.awaitTopic("at-controller", 1)
	at.call("describe configs", describeResource(kmsg.ConfigResourceTypeTopic, "at-controller"))
	set := kmsg.IncrementalAlterConfigOpSet
	at.call("alter",
		alterKey(kmsg.ConfigResourceTypeTopic, "at-controller", "retention.ms", set, kmsg.StringPtr("1000")))
	at.call("alter to an invalid value",
		alterKey(kmsg.ConfigResourceTypeTopic, "at-controller", "retention.ms", set, kmsg.StringPtr("x")))
	at.call("alter an unknown topic",
		alterKey(kmsg.ConfigResourceTypeTopic, "at-controller-not", "retention.ms", set, kmsg.StringPtr("1000")))
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.SetVersion(3)
	grow.TimeoutMillis = 10_000
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "at-controller", Count: 2}}
	at.call("two partitions", grow)
	at.call("two partitions again", grow)
	name := "at-controller"
	gone := kmsg.NewPtrDeleteTopicsRequest()
	gone.SetVersion(6)
	gone.TimeoutMillis = 10_000
	gone.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	at.call("delete", gone)
	at.call("delete again", gone)
}

// fakeNodeID is the ID that scenarios register brokers and controllers with. No such node is running.
const fakeNodeID = 77

// features returns the features that the node supports. A registering node must support the same features.
func (c *client) features() []kmsg.ApiVersionsResponseSupportedFeature {
	versions := apiVersions("compat", "1")
	versions.SetVersion(4)
	return c.callUnrecorded(versions).(*kmsg.ApiVersionsResponse).SupportedFeatures
}

// registration returns a BrokerRegistration request for fakeNodeID.
func (c *client) registration() *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID = fakeNodeID
	req.ClusterID = c.node.clusterID
	req.IncarnationID = [16]byte{1}
	req.LogDirs = [][16]byte{{fakeNodeID}}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "PLAINTEXT", Host: "localhost", Port: 1}}
	for _, f := range c.features() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.MinVersion,
			MaxSupportedVersion: f.MaxVersion,
		})
	}
	return req
}

func brokerLifecycle(c *client) {
	at := c.atController()
	defer at.close()
	topic := c.createTopic("not-its-own", 1)
	const newest = 4
	register := func(name string, change func(*kmsg.BrokerRegistrationRequest)) {
		req := at.registration()
		req.SetVersion(newest)
		change(req)
		at.call(name, req)
	}
	register("register in another cluster", func(r *kmsg.BrokerRegistrationRequest) { r.ClusterID = "another" })
	register("register without features", func(r *kmsg.BrokerRegistrationRequest) { r.Features = nil })
	register("register without log directories", func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = nil })
	register("register with a reserved directory id",
		func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = [][16]byte{{15: 1}} })
	at.callEachVersion("register", 0, newest, func(int16) kmsg.Request { return at.registration() })
	req := at.registration()
	req.SetVersion(newest)
	epoch := at.callUnrecorded(req).(*kmsg.BrokerRegistrationResponse).BrokerEpoch

	heartbeat := func(epoch, offset int64, fence, stop bool) func(int16) kmsg.Request {
		return func(int16) kmsg.Request {
			req := kmsg.NewPtrBrokerHeartbeatRequest()
			req.BrokerID = fakeNodeID
			req.BrokerEpoch = epoch
			req.CurrentMetadataOffset = offset
			req.WantFence = fence
			req.WantShutdown = stop
			return req
		}
	}
	at.callEachVersion("heartbeat of a broker that has not caught up", 0, 2, heartbeat(epoch, 0, false, false))
	at.callEachVersion("heartbeat of a broker that has caught up", 0, 2, heartbeat(epoch, 1<<40, true, false))
	at.callEachVersion("heartbeat of another epoch", 0, 2, heartbeat(epoch+1, 0, true, false))
	register("register another incarnation", func(r *kmsg.BrokerRegistrationRequest) { r.IncarnationID = [16]byte{2} })

	for _, e := range []int64{epoch, epoch + 1} {
		step := func(what string) string { return fmt.Sprintf("%s, epoch %+d", what, e-epoch) }
		ids := kmsg.NewPtrAllocateProducerIDsRequest()
		ids.BrokerID, ids.BrokerEpoch = fakeNodeID, e
		at.call(step("producer ids"), ids)
		at.callEachVersion(step("change the ISR of another leader's partition"), 2, 3, func(v int16) kmsg.Request {
			p := kmsg.NewAlterPartitionRequestTopicPartition()
			if v < 3 {
				p.NewISR = []int32{fakeNodeID}
			} else {
				p.NewEpochISR = []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{{
					BrokerID:    fakeNodeID,
					BrokerEpoch: e,
				}}
			}
			req := kmsg.NewPtrAlterPartitionRequest()
			req.BrokerID, req.BrokerEpoch = fakeNodeID, e
			for _, id := range [][16]byte{topic, {1}} {
				req.Topics = append(req.Topics, kmsg.AlterPartitionRequestTopic{
					TopicID:    id,
					Partitions: []kmsg.AlterPartitionRequestTopicPartition{p},
				})
			}
			return req
		})
		assign := kmsg.NewPtrAssignReplicasToDirsRequest()
		assign.BrokerID, assign.BrokerEpoch = fakeNodeID, e
		at.call(step("assign nothing to directories"), assign)
		directory := kmsg.AssignReplicasToDirsRequestDirectory{ID: [16]byte{fakeNodeID}}
		for _, id := range [][16]byte{topic, {1}} {
			directory.Topics = append(directory.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{
				TopicID:    id,
				Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: 0}, {Partition: 1}},
			})
		}
		assign.Directories = append(assign.Directories, directory)
		at.call(step("assign another broker's replicas to directories"), assign)
	}

	at.callEachVersion("heartbeat of a broker that stops", 0, 2, heartbeat(epoch, 1<<40, false, true))
	gone := kmsg.NewPtrUnregisterBrokerRequest()
	gone.BrokerID = fakeNodeID
	c.call("unregister", gone)
	c.call("unregister again", gone)
	at.callUnrecorded(req)
	at.call("unregister, on the controller's listener", gone)
	at.call("unregister again, on the controller's listener", gone)
	at.call("heartbeat of an unregistered broker", heartbeat(epoch, 0, false, false)(0))
}

// quorum holds the leader epoch, directory ID and listener of a KRaft quorum with a single voter.
type quorum struct {
	epoch     int32
	directory [16]byte
	listener  kmsg.DescribeQuorumResponseNodeListener
}

func (c *client) quorum() quorum {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.SetVersion(2)
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      metadataTopic,
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp := c.callUnrecorded(req).(*kmsg.DescribeQuorumResponse)
	p := resp.Topics[0].Partitions[0]
	return quorum{
		epoch:     p.LeaderEpoch,
		directory: p.CurrentVoters[0].ReplicaDirectoryID,
		listener:  resp.Nodes[0].Listeners[0],
	}
}

func voters(c *client) {
	at := c.atController()
	defer at.close()
	register := kmsg.NewPtrControllerRegistrationRequest()
	register.ControllerID, register.IncarnationID = fakeNodeID, [16]byte{1}
	register.Listeners = []kmsg.ControllerRegistrationRequestListener{{Name: "CONTROLLER", Host: "localhost", Port: 1}}
	for _, f := range c.features() {
		register.Features = append(register.Features, kmsg.ControllerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.MinVersion,
			MaxSupportedVersion: f.MaxVersion,
		})
	}
	unregister := func(id int32) kmsg.Request {
		req := kmsg.NewPtrUnregisterControllerRequest()
		req.ControllerID = id
		return req
	}
	for _, via := range []*client{c, at} {
		at.call("register a controller", register)
		via.call("unregister the controller", unregister(fakeNodeID))
		via.call("unregister the controller again", unregister(fakeNodeID))
		via.call("unregister the active controller", unregister(apachekafka.NodeID))
	}

	known := at.quorum()
	another := "another"
	for _, voter := range []struct {
		name      string
		cluster   *string
		id        int32
		directory [16]byte
		listener  string
		// rejected is true if the request is invalid, so that the leader rejects it. Only invalid requests are sent
		// with the current leader epoch. A valid request in that epoch would change the only voter and make Apache
		// Kafka exit.
		rejected bool
	}{
		{"the only voter", &c.node.clusterID, apachekafka.NodeID, known.directory, known.listener.Name, false},
		{"of another cluster", &another, apachekafka.NodeID, known.directory, known.listener.Name, true},
		{"without an id", nil, -1, known.directory, known.listener.Name, true},
		{"without a directory", nil, apachekafka.NodeID, [16]byte{}, known.listener.Name, true},
		{"of another directory", nil, apachekafka.NodeID, [16]byte{1}, known.listener.Name, false},
		{"of another listener", nil, apachekafka.NodeID, known.directory, "ANOTHER", true},
	} {
		for _, via := range []*client{c, at} {
			via.callEachVersion("add a voter: "+voter.name, 0, 1, func(int16) kmsg.Request {
				req := kmsg.NewPtrAddRaftVoterRequest()
				req.ClusterID = voter.cluster
				req.TimeoutMillis = 5000
				req.VoterID = voter.id
				req.VoterDirectoryID = voter.directory
				req.Listeners = []kmsg.AddRaftVoterRequestListener{{
					Name: voter.listener,
					Host: known.listener.Host,
					Port: known.listener.Port,
				}}
				return req
			})
			if voter.directory != known.directory || voter.cluster == &another || voter.id < 0 {
				remove := kmsg.NewPtrRemoveRaftVoterRequest()
				remove.ClusterID = voter.cluster
				remove.VoterID = voter.id
				remove.VoterDirectoryID = voter.directory
				via.call("remove a voter: "+voter.name, remove)
			}
		}
		for _, epoch := range []int32{-1, 0, 1} {
			if epoch == 0 && !voter.rejected {
				continue
			}
			update := kmsg.NewPtrUpdateRaftVoterRequest()
			update.ClusterID = voter.cluster
			update.VoterID = voter.id
			update.VoterDirectoryID = voter.directory
			update.CurrentLeaderEpoch = known.epoch + epoch
			update.KRaftVersionFeature.MaxSupportedVersion = 1
			update.Listeners = []kmsg.UpdateRaftVoterRequestListener{{
				Name: voter.listener,
				Host: known.listener.Host,
				Port: known.listener.Port,
			}}
			at.call(fmt.Sprintf("update a voter: %s, epoch %+d", voter.name, epoch), update)
		}
	}
}

// metadataTopic is the name of the metadata log. Its topic ID is the same in every cluster.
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
			p.CurrentLeaderEpoch = known.epoch
			p.LastFetchedEpoch = 0
			p.PartitionMaxBytes = 1 << 20
			req.Topics = []kmsg.FetchRequestTopic{{
				Topic:      metadataTopic,
				TopicID:    [16]byte{15: 1},
				Partitions: []kmsg.FetchRequestTopicPartition{p},
			}}
			change(req, &req.Topics[0].Partitions[0])
			return req
		}
	}
	for _, test := range []struct {
		name   string
		change func(*kmsg.FetchRequest, *kmsg.FetchRequestTopicPartition)
	}{
		{"from the beginning", func(*kmsg.FetchRequest, *kmsg.FetchRequestTopicPartition) {}},
		{
			"with an old epoch",
			func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.CurrentLeaderEpoch-- },
		},
		{"with a new epoch", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.CurrentLeaderEpoch++ }},
		{"from beyond the log end", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) {
			p.FetchOffset, p.LastFetchedEpoch = 1<<40, known.epoch
		}},
		{
			"from before the beginning",
			func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.FetchOffset = -1 },
		},
		{
			"with last fetched epoch -1",
			func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.LastFetchedEpoch = -1 },
		},
		{"another partition", func(_ *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) { p.Partition = 1 }},
		{
			"another topic", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) {
				r.Topics[0].TopicID = [16]byte{1}
			},
		},
		{"in a session", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) {
			r.SessionID = 5
			r.SessionEpoch = 1
		}},
		{"a duplicate topic", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) {
			r.Topics = append(r.Topics, r.Topics[0])
		}},
		{"nothing", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) { r.Topics = nil }},
		{"with MaxBytes 0", func(r *kmsg.FetchRequest, _ *kmsg.FetchRequestTopicPartition) { r.MaxBytes = 0 }},
	} {
		at.callEachVersion("fetch "+test.name, 4, 18, fetch(test.change))
	}
	snapshot := func(topic string, partition, epoch int32, offset int64) func(int16) kmsg.Request {
		return func(int16) kmsg.Request {
			p := kmsg.NewFetchSnapshotRequestTopicPartition()
			p.Partition = partition
			p.CurrentLeaderEpoch = epoch
			p.SnapshotID.EndOffset = offset
			req := kmsg.NewPtrFetchSnapshotRequest()
			req.ReplicaID, req.MaxBytes = -1, 1<<20
			req.Topics = []kmsg.FetchSnapshotRequestTopic{{
				Topic:      topic,
				Partitions: []kmsg.FetchSnapshotRequestTopicPartition{p},
			}}
			return req
		}
	}
	at.callEachVersion("the bootstrap snapshot, which is not served", 0, 1, snapshot(metadataTopic, 0, known.epoch, 0))
	at.callEachVersion("an unknown snapshot", 0, 1, snapshot(metadataTopic, 0, known.epoch, 1))
	at.callEachVersion("a snapshot, with an old epoch", 0, 1, snapshot(metadataTopic, 0, known.epoch-1, 1))
	at.callEachVersion("a snapshot, with a new epoch", 0, 1, snapshot(metadataTopic, 0, known.epoch+1, 1))
	at.callEachVersion("a snapshot of another partition", 0, 1, snapshot(metadataTopic, 1, known.epoch, 1))
	at.callEachVersion("a snapshot of another topic", 0, 1, snapshot("orders", 0, known.epoch, 1))
}

// sendEnvelopes sends Envelope requests, as a broker does when it forwards a client's request.
func sendEnvelopes(c *client) {
	at := c.atController()
	defer at.close()
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	list.TimeoutMillis = 10_000
	gone := kmsg.NewPtrDeleteTopicsRequest()
	gone.SetVersion(4)
	gone.TimeoutMillis, gone.TopicNames = 10_000, []string{"forwarded-not"}
	unchanged := func(*kmsg.EnvelopeRequest) {}
	for _, test := range []struct {
		name   string
		inner  kmsg.Request
		change func(*kmsg.EnvelopeRequest)
	}{
		{"a request", list, unchanged},
		{"a request that is rejected", gone, unchanged},
		{"an API that only brokers serve", kmsg.NewPtrHeartbeatRequest(), unchanged},
		{"an API that is not forwardable", kmsg.NewPtrDescribeClusterRequest(), unchanged},
		{
			"a truncated request", gone, func(r *kmsg.EnvelopeRequest) {
				r.RequestData = r.RequestData[:len(r.RequestData)-3]
			},
		},
		{"a truncated header", gone, func(r *kmsg.EnvelopeRequest) { r.RequestData = r.RequestData[:7] }},
		{"a truncated principal", list, func(r *kmsg.EnvelopeRequest) { r.RequestPrincipal = r.RequestPrincipal[:7] }},
		{"a truncated address", list, func(r *kmsg.EnvelopeRequest) { r.ClientHostAddress = r.ClientHostAddress[:3] }},
	} {
		req := kmsg.NewPtrEnvelopeRequest()
		req.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID("forwarded")).
			AppendRequest(nil, test.inner, 42)[4:]
		req.RequestPrincipal = []byte("\x00\x00\x05User\x0aANONYMOUS\x00\x00")
		req.ClientHostAddress = []byte{127, 0, 0, 1}
		test.change(req)
		at.call(test.name, req)
	}
}
