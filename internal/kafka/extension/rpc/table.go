package rpc

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// Definition is a row of Table.
type Definition struct {
	// Name is unique. On a shared carrier, it identifies the call on the wire and must never change.
	Name    string
	Carrier *Carrier
	// Permission is the operation that the caller must be allowed on the resource that Scope names.
	Permission kmsg.ACLOperation
	Scope      Scope
	// MaxRequest and MaxResponse limit the tagged field, in bytes. The server checks the first, and the client the
	// second.
	MaxRequest  int
	MaxResponse int
}

// Scope states on which resource a call needs its permission, and which code checks that.
type Scope uint8

const (
	// Cluster means the cluster resource. Dispatch checks the permission.
	Cluster Scope = iota
	// MirrorInHandler means the mirror that the arguments name. The handler checks the permission, and refuses the
	// call. A permission on the cluster covers all mirrors.
	MirrorInHandler
	// TopicInHandler means the topic that the arguments name. The handler checks the permission, and refuses the call.
	TopicInHandler
	// TopicsFilteredByHandler means each topic in the result. Any client may make the call, and the handler omits or
	// hides the topics on which the client lacks the permission.
	TopicsFilteredByHandler
)

// Carrier is the place in the Kafka protocol in which a call travels.
type Carrier struct {
	API kmsg.Key
	// Version is the highest version of the API in which a node sends the call.
	Version int16
	Tag     uint32
	// IsShared is true if the field can hold different calls. It then holds the name and the arguments. Otherwise
	// it holds only the arguments.
	IsShared bool
	// OnControllerListener is true if only the listeners of controllers accept the call.
	OnControllerListener bool
	// APIPermission is the operation on the cluster that a node requires for every request of the API, or 0 if there is
	// none. The node has checked it before the request reaches Dispatch.
	APIPermission kmsg.ACLOperation
}

var (
	// These carriers reach the node to which the request is sent.
	toBroker = &Carrier{API: kmsg.DescribeCluster, Version: 2, Tag: extension.StoreTag, IsShared: true}
	diskless = &Carrier{API: kmsg.DescribeCluster, Version: 2, Tag: extension.DisklessTag}
	relay    = &Carrier{API: kmsg.DescribeCluster, Tag: extension.RelayTag}

	nodeReport       = &Carrier{API: kmsg.DescribeCluster, Tag: extension.NodeReportTag}
	controllerReport = &Carrier{
		API: kmsg.DescribeCluster, Version: 2, Tag: extension.NodeReportTag, OnControllerListener: true,
	}

	// These requests name no partitions. A broker forwards them to the active controller like other admin requests.
	readController = &Carrier{
		API: kmsg.ListPartitionReassignments, Tag: extension.OperationTag, IsShared: true, APIPermission: describe,
	}
	alterController = &Carrier{
		API: kmsg.AlterPartitionAssignments, Tag: extension.OperationTag, IsShared: true, APIPermission: alter,
	}
)

// brokerToController returns a carrier from a broker to the active controller, which also checks the broker's epoch.
func brokerToController(tag uint32) *Carrier {
	return &Carrier{API: kmsg.AllocateProducerIDs, Tag: tag, OnControllerListener: true, APIPermission: clusterAction}
}

const (
	read            = kmsg.ACLOperationRead
	describe        = kmsg.ACLOperationDescribe
	describeConfigs = kmsg.ACLOperationDescribeConfigs
	alter           = kmsg.ACLOperationAlter
	clusterAction   = kmsg.ACLOperationClusterAction
)

const (
	// small is for a payload whose size does not depend on the number of topics, partitions or groups.
	small = 64 << 10
	// large is for arguments in JSON that grow with the cluster.
	large = 16 << 20
	// frame is the default limit of a whole request (socket.request.max.bytes), and of a whole response.
	frame = 100 << 20
)

// Table lists all private calls. It must not be modified.
//
// The columns are the name, the carrier, the permission, its scope, and the limits of the request and the response.
var Table = []Definition{
	// Package storetag: clients ask a broker about tiered storage, backups and Iceberg tables.
	{"status", toBroker, describe, Cluster, large, frame},
	{"start-check", toBroker, alter, Cluster, large, frame},
	{"traffic", toBroker, describe, Cluster, small, frame},
	{"tables", toBroker, describe, TopicsFilteredByHandler, small, frame},
	{"describe-backups", toBroker, describe, Cluster, small, frame},
	{"start-backup", toBroker, alter, Cluster, small, small},

	// Package delaytag: clients ask a broker about delay topics.
	{"delay.status", toBroker, describe, TopicsFilteredByHandler, small, frame},
	{"delay.topics", toBroker, describe, TopicsFilteredByHandler, small, frame},
	{"delay.list", toBroker, read, TopicInHandler, large, frame},

	// Package mirrortag: clients manage mirrors. If mirror-describe names no mirror, its handler filters the result.
	{"mirror-put", toBroker, alter, Cluster, large, small},
	{"mirror-changed", toBroker, alter, Cluster, large, frame},
	{"mirror-delete", toBroker, alter, Cluster, large, small},
	{"mirror-freeze", toBroker, alter, Cluster, large, small},
	{"mirror-resume", toBroker, alter, Cluster, large, small},
	{"mirror-describe", toBroker, describe, MirrorInHandler, large, frame},
	{"mirror-report", toBroker, describe, MirrorInHandler, large, frame},
	{"mirror-sync", toBroker, alter, MirrorInHandler, large, frame},
	{"mirror-uncopied", toBroker, alter, MirrorInHandler, large, frame},
	{"mirror-stop", toBroker, alter, MirrorInHandler, large, small},
	{"mirror-compare", toBroker, alter, MirrorInHandler, large, frame},

	// Package nodetag: a client asks a broker for a report, and the broker asks a controller.
	{"node-report", nodeReport, describeConfigs, Cluster, 1 << 10, 1 << 20},
	{"controller-report", controllerReport, clusterAction, Cluster, 1 << 10, 1 << 20},

	// Package operations: clients and nodes call the active controller.
	{"DescribeBalancer", readController, describe, Cluster, small, frame},
	{"DescribeDecommissions", readController, describe, Cluster, small, frame},
	{"DescribeDemotions", readController, describe, Cluster, small, frame},
	{"AlterDemotion", alterController, alter, Cluster, small, small},
	{"PlanBalancer", alterController, alter, Cluster, small, frame},
	{"AlterDecommissions", alterController, alter, Cluster, small, frame},
	{"may-stop", alterController, alter, Cluster, small, frame},
	{"CheckPassword", alterController, alter, Cluster, small, small},

	// Brokers call each other. The packages backup, delay, mirror, routing, diskless and cluster declare the methods.
	{"backup-step", toBroker, clusterAction, Cluster, large, frame},
	{"backup-request", toBroker, clusterAction, Cluster, small, small},
	{"restore-find-short", toBroker, clusterAction, Cluster, large, frame},
	{"restore-load", toBroker, clusterAction, Cluster, large, small},
	{"delay.deliver", toBroker, clusterAction, Cluster, large, frame},
	{"delay.clock", toBroker, clusterAction, Cluster, small, small},
	{"mirror-local-status", toBroker, clusterAction, Cluster, large, frame},
	{"mirror-local-sync", toBroker, clusterAction, Cluster, large, frame},
	{"mirror-local-compare", toBroker, clusterAction, Cluster, large, frame},
	{"mirror-local-groups", toBroker, clusterAction, Cluster, large, frame},
	{"mirror-import-offsets", toBroker, clusterAction, Cluster, large, frame},
	{"mirror-limit-offsets", toBroker, clusterAction, Cluster, large, small},
	{"forwardToLeader", toBroker, clusterAction, Cluster, large, frame},
	{"exemptFromRouting", toBroker, clusterAction, Cluster, small, small},
	{"diskless", diskless, clusterAction, Cluster, frame, frame},
	{"relay", relay, clusterAction, Cluster, frame, frame},

	// Package metadata: brokers change the metadata.
	{"restore-step", brokerToController(extension.RestoreTag), clusterAction, Cluster, frame, small},
	{"change-mirror", brokerToController(extension.MirrorTag), clusterAction, Cluster, frame, frame},
	{"report-store-view", brokerToController(extension.StoreViewTag), clusterAction, Cluster, small, small},
}
