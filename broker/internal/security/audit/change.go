package audit

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/scram"
)

// RecordChanges wraps a handler so that the changes made by its requests are audited. When the handler returns, one
// line is written for each changed resource. Authorization decisions alone would not name these resources. For example,
// if a client may delete all topics, no authorization check is made for the individual topics.
func (t *Trail) RecordChanges(next request.Handler) request.Handler {
	if next == nil || !t.isEnabled(kindChange) {
		return next
	}
	return func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
		resp := next(ctx, rc, req)
		c := t.recorder(rc, protocol.KeyName(rc.Key))
		c.recordTopics(req, resp)
		c.recordGroups(req, resp)
		c.recordTransactions(rc, req, resp)
		c.recordConfigs(req, resp)
		c.recordSecurity(req, resp)
		c.recordCluster(req, resp)
		return resp
	}
}

// RecordCall audits the changes that were requested by one of Moldau's own calls. err is the result of the call.
func (t *Trail) RecordCall(rc *request.Context, name string, details []string, err error) {
	if !t.isEnabled(kindChange) {
		return
	}
	for _, detail := range details {
		t.recorder(rc, name)(protocol.Code(err), "%s", detail)
	}
}

func (t *Trail) recorder(rc *request.Context, requestName string) changeRecorder {
	return func(code int16, format string, args ...any) {
		if !mayHaveTakenEffect(code) {
			return
		}
		l := OriginOf(rc).line(kindChange)
		l.Request = requestName
		l.Detail = Clip(fmt.Sprintf(format, args...))
		if code != 0 {
			l.Error = protocol.ErrorName(code)
		}
		t.write(l)
	}
}

// mayHaveTakenEffect reports whether a change with this error code may have taken effect. Besides success, this
// includes errors that leave the outcome unknown, such as a timeout, a client disconnect or a failover.
func mayHaveTakenEffect(code int16) bool {
	switch code {
	case 0, kerr.RequestTimedOut.Code, kerr.UnknownServerError.Code, kerr.NotController.Code, kerr.NotCoordinator.Code,
		kerr.CoordinatorNotAvailable.Code:
		return true
	}
	return false
}

// changeRecorder records one change and the error code of its result.
type changeRecorder func(code int16, format string, args ...any)

func (c changeRecorder) recordTopics(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for _, t := range unlessValidateOnly(req.(*kmsg.CreateTopicsRequest).ValidateOnly, resp.Topics) {
			c(t.ErrorCode, "topic %s", t.Topic)
		}
	case *kmsg.CreatePartitionsResponse:
		for _, t := range unlessValidateOnly(req.(*kmsg.CreatePartitionsRequest).ValidateOnly, resp.Topics) {
			c(t.ErrorCode, "topic %s", t.Topic)
		}
	case *kmsg.DeleteTopicsResponse:
		for _, t := range resp.Topics {
			c(t.ErrorCode, "topic %s", valueOr(t.Topic, kafka.UUID(t.TopicID).String()))
		}
	case *kmsg.DeleteRecordsResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d before offset %d", t.Topic, p.Partition, p.LowWatermark)
			}
		}
	}
}

func (c changeRecorder) recordGroups(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.DeleteGroupsResponse:
		for _, g := range resp.Groups {
			c(g.ErrorCode, "group %s", g.Group)
		}
	case *kmsg.OffsetDeleteResponse:
		req, codes := req.(*kmsg.OffsetDeleteRequest), partitionCodes{}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				codes.set(t.Topic, p.Partition, p.ErrorCode)
			}
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c(cmp.Or(resp.ErrorCode, codes.of(t.Topic, p.Partition)), "partition %s-%d of group %s",
					t.Topic, p.Partition, req.Group)
			}
		}
	case *kmsg.AlterShareGroupOffsetsResponse:
		req, codes := req.(*kmsg.AlterShareGroupOffsetsRequest), partitionCodes{}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				codes.set(t.Topic, p.Partition, p.ErrorCode)
			}
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c(cmp.Or(resp.ErrorCode, codes.of(t.Topic, p.Partition)), "partition %s-%d of group %s to offset %d",
					t.Topic, p.Partition, req.GroupID, p.StartOffset)
			}
		}
	case *kmsg.DeleteShareGroupOffsetsResponse:
		req, codes := req.(*kmsg.DeleteShareGroupOffsetsRequest), map[string]int16{}
		for _, t := range resp.Topics {
			codes[t.Topic] = t.ErrorCode
		}
		for _, t := range req.Topics {
			c(cmp.Or(resp.ErrorCode, codes[t.Topic]), "topic %s of group %s", t.Topic, req.GroupID)
		}
	}
}

// partitionCodes holds the error code of each partition in a response. It is empty if the response has a top-level
// error.
type partitionCodes map[kafka.TopicPartition]int16

func (codes partitionCodes) set(topic string, partition int32, code int16) {
	codes[kafka.TopicPartition{Topic: topic, Partition: partition}] = code
}

func (codes partitionCodes) of(topic string, partition int32) int16 {
	return codes[kafka.TopicPartition{Topic: topic, Partition: partition}]
}

// recordTransactions records transaction markers that an operator has written (KIP-664). It ignores the markers of
// transaction coordinators.
func (c changeRecorder) recordTransactions(rc *request.Context, req kmsg.Request, resp kmsg.Response) {
	written, ok := resp.(*kmsg.WriteTxnMarkersResponse)
	if !ok {
		return
	}
	if _, err := fmt.Sscanf(rc.ClientID, txn.MarkerClientIDFormat, new(kafka.NodeID)); err == nil {
		return
	}
	outcomes := map[int64]string{}
	for _, m := range req.(*kmsg.WriteTxnMarkersRequest).Markers {
		outcomes[m.ProducerID] = "ABORT"
		if m.Committed {
			outcomes[m.ProducerID] = "COMMIT"
		}
	}
	for _, m := range written.Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d: %s the transaction of producer %d",
					t.Topic, p.Partition, outcomes[m.ProducerID], m.ProducerID)
			}
		}
	}
}

// configResource identifies a resource that has configs.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (r configResource) String() string { return strings.TrimSpace(acl.CLIName(r.kind) + " " + r.name) }

// formatSetting formats a config for the audit trail. It includes the value only if the key is known not to be
// sensitive.
func (r configResource) formatSetting(name string, value *string) string {
	if value != nil && config.IsPublic(r.kind, name) {
		return name + "=" + *value
	}
	return name
}

func (c changeRecorder) recordConfigs(req kmsg.Request, resp kmsg.Response) {
	codes := map[configResource]int16{}
	switch req := req.(type) {
	case *kmsg.AlterConfigsRequest:
		for _, r := range resp.(*kmsg.AlterConfigsResponse).Resources {
			codes[configResource{r.ResourceType, r.ResourceName}] = r.ErrorCode
		}
		for _, r := range unlessValidateOnly(req.ValidateOnly, req.Resources) {
			of := configResource{r.ResourceType, r.ResourceName}
			c(codes[of], "%v: DELETE all", of)
			for _, s := range r.Configs {
				c(codes[of], "%v: SET %s", of, of.formatSetting(s.Name, s.Value))
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			codes[configResource{r.ResourceType, r.ResourceName}] = r.ErrorCode
		}
		for _, r := range unlessValidateOnly(req.ValidateOnly, req.Resources) {
			of := configResource{r.ResourceType, r.ResourceName}
			for _, s := range r.Configs {
				c(codes[of], "%v: %v %s", of, s.Op, of.formatSetting(s.Name, s.Value))
			}
		}
	case *kmsg.AlterClientQuotasRequest:
		c.recordQuotas(req, resp.(*kmsg.AlterClientQuotasResponse))
	}
}

func (c changeRecorder) recordQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	ops := map[string][]string{}
	for _, e := range req.Entries {
		entity := formatQuotaEntity(e.Entity)
		for _, op := range e.Ops {
			done := "SET " + op.Key + "=" + strconv.FormatFloat(op.Value, 'f', -1, 64)
			if op.Remove {
				done = "DELETE " + op.Key
			}
			ops[entity] = append(ops[entity], done)
		}
	}
	for _, e := range unlessValidateOnly(req.ValidateOnly, resp.Entries) {
		entity := formatQuotaEntity(e.Entity)
		c(e.ErrorCode, "quotas of %s: %s", entity, strings.Join(ops[entity], ", "))
		// Log the quota changes of an entity only once, even if the request lists the entity many times.
		delete(ops, entity)
	}
}

// formatQuotaEntity formats a quota entity. If an entity type occurs twice, the last occurrence takes effect.
func formatQuotaEntity[Part kmsg.AlterClientQuotasRequestEntryEntity | kmsg.AlterClientQuotasResponseEntryEntity](
	parts []Part,
) string {
	byType := map[string]string{}
	for _, p := range parts {
		part := kmsg.AlterClientQuotasRequestEntryEntity(p)
		byType[part.Type] = part.Type + "=" + valueOr(part.Name, "<default>")
	}
	return strings.Join(sorts.Sorted(maps.Values(byType)), ",")
}

func (c changeRecorder) recordSecurity(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.CreateACLsResponse:
		creations := req.(*kmsg.CreateACLsRequest).Creations
		for i := range min(len(creations), len(resp.Results)) {
			c(resp.Results[i].ErrorCode, "%v", acl.FromCreation(creations[i]))
		}
	case *kmsg.DeleteACLsResponse:
		for _, r := range resp.Results {
			if r.ErrorCode != 0 {
				c(r.ErrorCode, "ACLs")
			}
			for _, m := range r.MatchingACLs {
				c(m.ErrorCode, "%v", acl.FromDeletion(m))
			}
		}
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		done := map[string]string{}
		for _, d := range req.(*kmsg.AlterUserSCRAMCredentialsRequest).Deletions {
			done[d.Name] = "DELETE password for " + scram.Mechanism(d.Mechanism).String()
		}
		for _, u := range req.(*kmsg.AlterUserSCRAMCredentialsRequest).Upsertions {
			done[u.Name] = "SET password for " + scram.Mechanism(u.Mechanism).String()
		}
		for _, r := range resp.Results {
			c(r.ErrorCode, "user %s: %s", r.User, done[r.User])
		}
	case *kmsg.CreateDelegationTokenResponse:
		c(resp.ErrorCode, "token %s of %s:%s", resp.TokenID, resp.PrincipalType, resp.PrincipalName)
	case *kmsg.RenewDelegationTokenResponse:
		// Do not log which delegation token was renewed or expired, because these requests identify it only by its
		// secret HMAC.
		c(resp.ErrorCode, "a token, until %d", resp.ExpiryTimestamp)
	case *kmsg.ExpireDelegationTokenResponse:
		c(resp.ErrorCode, "a token, until %d", resp.ExpiryTimestamp)
	}
}

func (c changeRecorder) recordCluster(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ElectLeadersResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d", t.Topic, p.Partition)
			}
		}
	case *kmsg.AlterPartitionAssignmentsResponse:
		c.recordCall(req, resp)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d", t.Topic, p.Partition)
			}
		}
	case *kmsg.AlterReplicaLogDirsResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d", t.Topic, p.Partition)
			}
		}
	case *kmsg.UpdateFeaturesResponse:
		req := req.(*kmsg.UpdateFeaturesRequest)
		for _, f := range unlessValidateOnly(req.ValidateOnly, req.FeatureUpdates) {
			c(resp.ErrorCode, "feature %s=%d", f.Feature, f.MaxVersionLevel)
		}
	case *kmsg.UnregisterBrokerResponse:
		c(resp.ErrorCode, "broker %d", req.(*kmsg.UnregisterBrokerRequest).BrokerID)
	case *kmsg.UnregisterControllerResponse:
		c(resp.ErrorCode, "controller %d", req.(*kmsg.UnregisterControllerRequest).ControllerID)
	case *kmsg.AddRaftVoterResponse:
		c(resp.ErrorCode, "controller %d", req.(*kmsg.AddRaftVoterRequest).VoterID)
	case *kmsg.RemoveRaftVoterResponse:
		c(resp.ErrorCode, "controller %d", req.(*kmsg.RemoveRaftVoterRequest).VoterID)
	}
}

// recordCall records the private call in req, if there is one. The calls that are not listed here change nothing. Their
// arguments must not be recorded, because those of CheckPassword are derived from a password.
func (c changeRecorder) recordCall(req kmsg.Request, resp *kmsg.AlterPartitionAssignmentsResponse) {
	if args, ok := rpc.ArgsOf(operations.AlterDecommissions, req); ok && !args.DryRun {
		c.recordDecommissions(args, resp)
	}
	if args, ok := rpc.ArgsOf(operations.AlterDemotion, req); ok && args.Cancel {
		c(resp.ErrorCode, "cancel the demotion of node %d", args.NodeID)
	} else if ok {
		c(resp.ErrorCode, "demote node %d", args.NodeID)
	}
	if args, ok := rpc.ArgsOf(operations.MayStop, req); ok && !args.DryRun {
		// Do not record refusals, because a node that waits to stop asks several times per second.
		if decision, err := rpc.ResultOf(operations.MayStop, resp); decision.MayStop || err != nil {
			c(resp.ErrorCode, "allow node %d to stop", args.NodeID)
		}
	}
}

// recordDecommissions records the nodes that the controller has changed, or the request if there is no result.
func (c changeRecorder) recordDecommissions(
	req operations.DecommissionRequest, resp *kmsg.AlterPartitionAssignmentsResponse,
) {
	if changes, err := rpc.ResultOf(operations.AlterDecommissions, resp); err == nil {
		req = operations.DecommissionRequest{Start: changes.Started, Cancel: changes.Canceled}
	}
	for _, id := range req.Start {
		c(resp.ErrorCode, "decommission node %d", id)
	}
	for _, id := range req.Cancel {
		c(resp.ErrorCode, "cancel the decommission of node %d", id)
	}
	if len(req.Keep) > 0 {
		c(resp.ErrorCode, "decommission all nodes outside the ranges %v", req.Keep)
	}
}

func unlessValidateOnly[T any](validateOnly bool, items []T) []T {
	if validateOnly {
		return nil
	}
	return items
}

func valueOr(text *string, otherwise string) string {
	if text == nil {
		return otherwise
	}
	return *text
}
