package audit

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/acl"
	"moldau.dev/moldau/internal/config"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/protocol"
)

// Changes has a handler record what its requests change: a line for each thing, when it is
// answered. A decision does not say that: who may delete all topics is not asked which.
func (t *Trail) Changes(next request.Handler) request.Handler {
	if next == nil || !t.wants(kindChange) {
		return next
	}
	return func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
		resp := next(ctx, rc, req)
		var c change = func(code int16, format string, args ...any) {
			// Of all errors only a timeout leaves it open whether the change is made.
			if code != 0 && code != kerr.RequestTimedOut.Code {
				return
			}
			l := OriginOf(rc).line(kindChange)
			l.Request, l.What = protocol.KeyName(rc.Key), Clip(fmt.Sprintf(format, args...))
			if code != 0 {
				l.Error = protocol.ErrorName(code)
			}
			t.write(l)
		}
		c.ofTopics(req, resp)
		c.ofConfigs(req, resp)
		c.ofRights(req, resp)
		c.ofCluster(req, resp)
		return resp
	}
}

// change records one thing that was answered with the code.
type change func(code int16, format string, args ...any)

func (c change) ofTopics(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for _, t := range unless(req.(*kmsg.CreateTopicsRequest).ValidateOnly, resp.Topics) {
			c(t.ErrorCode, "topic %s", t.Topic)
		}
	case *kmsg.CreatePartitionsResponse:
		for _, t := range unless(req.(*kmsg.CreatePartitionsRequest).ValidateOnly, resp.Topics) {
			c(t.ErrorCode, "topic %s", t.Topic)
		}
	case *kmsg.DeleteTopicsResponse:
		for _, t := range resp.Topics {
			c(t.ErrorCode, "topic %s", or(t.Topic, kafka.UUID(t.TopicID).String()))
		}
	case *kmsg.DeleteRecordsResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d before offset %d", t.Topic, p.Partition, p.LowWatermark)
			}
		}
	case *kmsg.DeleteGroupsResponse:
		for _, g := range resp.Groups {
			c(g.ErrorCode, "group %s", g.Group)
		}
	case *kmsg.OffsetDeleteResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d of group %s", t.Topic, p.Partition, req.(*kmsg.OffsetDeleteRequest).Group)
			}
		}
	}
}

// configured is something that has a configuration.
type configured struct {
	kind kmsg.ConfigResourceType
	name string
}

func (r configured) String() string { return strings.TrimSpace(acl.Word(r.kind) + " " + r.name) }

// setting shows a value only if its key is known to be no secret.
func (r configured) setting(name string, value *string) string {
	keys := config.BrokerKeys()
	if r.kind == kmsg.ConfigResourceTypeTopic {
		keys = config.TopicKeys()
	}
	if k, known := keys.Lookup(name); value != nil && known && !k.Sensitive() {
		return name + "=" + *value
	}
	return name
}

func (c change) ofConfigs(req kmsg.Request, resp kmsg.Response) {
	codes := map[configured]int16{}
	switch req := req.(type) {
	case *kmsg.AlterConfigsRequest:
		for _, r := range resp.(*kmsg.AlterConfigsResponse).Resources {
			codes[configured{r.ResourceType, r.ResourceName}] = r.ErrorCode
		}
		for _, r := range unless(req.ValidateOnly, req.Resources) {
			of := configured{r.ResourceType, r.ResourceName}
			c(codes[of], "%v: DELETE all", of)
			for _, s := range r.Configs {
				c(codes[of], "%v: SET %s", of, of.setting(s.Name, s.Value))
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			codes[configured{r.ResourceType, r.ResourceName}] = r.ErrorCode
		}
		for _, r := range unless(req.ValidateOnly, req.Resources) {
			of := configured{r.ResourceType, r.ResourceName}
			for _, s := range r.Configs {
				c(codes[of], "%v: %v %s", of, s.Op, of.setting(s.Name, s.Value))
			}
		}
	case *kmsg.AlterClientQuotasRequest:
		for _, e := range unless(req.ValidateOnly, resp.(*kmsg.AlterClientQuotasResponse).Entries) {
			var entity []string
			for _, part := range e.Entity {
				entity = append(entity, part.Type+"="+or(part.Name, "<default>"))
			}
			c(e.ErrorCode, "quotas of %s", strings.Join(entity, ","))
		}
	}
}

func (c change) ofRights(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.CreateACLsResponse:
		creations := req.(*kmsg.CreateACLsRequest).Creations
		for i := range min(len(creations), len(resp.Results)) {
			c(resp.Results[i].ErrorCode, "%v", acl.Created(creations[i]))
		}
	case *kmsg.DeleteACLsResponse:
		for _, r := range resp.Results {
			if r.ErrorCode != 0 {
				c(r.ErrorCode, "ACLs")
			}
			for _, m := range r.MatchingACLs {
				c(m.ErrorCode, "%v", acl.Deleted(m))
			}
		}
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		done := map[string]string{}
		for _, d := range req.(*kmsg.AlterUserSCRAMCredentialsRequest).Deletions {
			done[d.Name] = "DELETE"
		}
		for _, u := range req.(*kmsg.AlterUserSCRAMCredentialsRequest).Upsertions {
			done[u.Name] = "SET"
		}
		for _, r := range resp.Results {
			c(r.ErrorCode, "user %s: %s password", r.User, done[r.User])
		}
	case *kmsg.CreateDelegationTokenResponse:
		c(resp.ErrorCode, "token %s of %s:%s", resp.TokenID, resp.PrincipalType, resp.PrincipalName)
	case *kmsg.RenewDelegationTokenResponse: // These two name the token by its secret.
		c(resp.ErrorCode, "a token, until %d", resp.ExpiryTimestamp)
	case *kmsg.ExpireDelegationTokenResponse:
		c(resp.ErrorCode, "a token, until %d", resp.ExpiryTimestamp)
	}
}

func (c change) ofCluster(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ElectLeadersResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c(p.ErrorCode, "partition %s-%d", t.Topic, p.Partition)
			}
		}
	case *kmsg.AlterPartitionAssignmentsResponse:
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
		for _, f := range unless(req.ValidateOnly, req.FeatureUpdates) {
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

func unless[T any](validateOnly bool, things []T) []T {
	if validateOnly {
		return nil
	}
	return things
}

func or(text *string, otherwise string) string {
	if text == nil {
		return otherwise
	}
	return *text
}
