package configs

import (
	"context"
	"maps"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func nodeName(id kafka.NodeID) string { return strconv.Itoa(int(id)) }

// alteration holds the requested config changes for one resource. In a legacy AlterConfigs request, every operation is
// a SET, and configs that are not listed are deleted.
type alteration struct {
	resource metadata.ConfigResource
	ops      []kmsg.IncrementalAlterConfigsRequestResourceConfig
	legacy   bool
	// done indicates that result is final. If it is false, the config change must still be forwarded to the controller.
	done   bool
	result resourceResult
}

// resourceResult is the response entry for one resource. The entry of AlterConfigs has the same fields.
type resourceResult = kmsg.IncrementalAlterConfigsResponseResource

func newAlteration(t kmsg.ConfigResourceType, name string) alteration {
	a := alteration{resource: resourceOf(t, name), result: kmsg.NewIncrementalAlterConfigsResponseResource()}
	a.result.ResourceType = t
	a.result.ResourceName = name
	// Use UNKNOWN_SERVER_ERROR as the default result. It is overwritten when this node or the controller has processed
	// the resource.
	a.result.ErrorCode = kerr.UnknownServerError.Code
	return a
}

func (a *alteration) finish(err error) {
	a.done = true
	a.result.ErrorCode = protocol.Code(err)
	a.result.ErrorMessage = protocol.Message(err)
}

// IncrementalAlterConfigs changes individual configs of resources (KIP-339).
func (h *Handlers) IncrementalAlterConfigs(
	ctx context.Context, rc *request.Context, req *kmsg.IncrementalAlterConfigsRequest,
) (*kmsg.IncrementalAlterConfigsResponse, error) {
	alterations := make([]alteration, len(req.Resources))
	for i, r := range req.Resources {
		alterations[i] = newAlteration(r.ResourceType, r.ResourceName)
		alterations[i].ops = r.Configs
	}
	h.preprocess(ctx, rc, alterations, req.ValidateOnly)
	remaining := *req
	remaining.Resources = resourcesToForward(alterations, req.Resources)
	if len(remaining.Resources) > 0 {
		applyResults(alterations, h.Forward(ctx, rc, &remaining).(*kmsg.IncrementalAlterConfigsResponse).Resources)
	}
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	for i := range alterations {
		resp.Resources = append(resp.Resources, alterations[i].result)
	}
	return resp, nil
}

// AlterConfigs replaces all configs of the given resources. It is the predecessor of IncrementalAlterConfigs.
func (h *Handlers) AlterConfigs(
	ctx context.Context, rc *request.Context, req *kmsg.AlterConfigsRequest,
) (*kmsg.AlterConfigsResponse, error) {
	alterations := make([]alteration, len(req.Resources))
	for i, r := range req.Resources {
		alterations[i] = newAlteration(r.ResourceType, r.ResourceName)
		alterations[i].legacy = true
		for _, c := range r.Configs {
			op := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			op.Name = c.Name
			op.Value = c.Value
			alterations[i].ops = append(alterations[i].ops, op)
		}
	}
	h.preprocess(ctx, rc, alterations, req.ValidateOnly)
	remaining := *req
	remaining.Resources = resourcesToForward(alterations, req.Resources)
	if len(remaining.Resources) > 0 {
		var results []resourceResult
		for _, r := range h.Forward(ctx, rc, &remaining).(*kmsg.AlterConfigsResponse).Resources {
			results = append(results, resourceResult(r))
		}
		applyResults(alterations, results)
	}
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	for i := range alterations {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(alterations[i].result))
	}
	return resp, nil
}

// resourcesToForward returns the resources whose alterations must still be forwarded to the controller.
func resourcesToForward[Resource any](alterations []alteration, resources []Resource) (remaining []Resource) {
	for i := range alterations {
		if !alterations[i].done {
			remaining = append(remaining, resources[i])
		}
	}
	return remaining
}

// applyResults copies the controller's results into the alterations that were forwarded.
func applyResults(alterations []alteration, results []resourceResult) {
	byResource := make(map[metadata.ConfigResource]resourceResult, len(results))
	for _, r := range results {
		byResource[resourceOf(r.ResourceType, r.ResourceName)] = r
	}
	for i := range alterations {
		if r, ok := byResource[alterations[i].resource]; ok && !alterations[i].done {
			alterations[i].result = r
		}
	}
}

// preprocess handles the config changes that need not be forwarded to the controller. It rejects invalid or
// unauthorized changes, validates this broker's configs, and applies log level changes.
func (h *Handlers) preprocess(ctx context.Context, rc *request.Context, alterations []alteration, validateOnly bool) {
	count := map[metadata.ConfigResource]int{}
	for i := range alterations {
		count[alterations[i].resource]++
	}
	image := h.Image()
	for i := range alterations {
		a := &alterations[i]
		if count[a.resource] > 1 {
			a.finish(kafka.Errorf(kerr.InvalidRequest, "Each resource must appear at most once."))
			continue
		}
		err := a.checkOps()
		switch a.resource.Type {
		case metadata.ResourceTopic, metadata.ResourceClientMetrics, metadata.ResourceGroup, metadata.ResourceBroker,
			metadata.ResourceBrokerLogger:
		default:
			err = unknownTypeError(rc, a.resource)
		}
		if err == nil {
			err = authorizeAlteration(rc, a.resource)
		}
		if err == nil && a.resource.Type == metadata.ResourceGroup {
			err = a.authorizeDeadLetters(rc, image)
		} else if err == nil && a.resource.Type == metadata.ResourceTopic {
			err = a.authorizeTopicSettings(rc, image)
		}
		if err != nil {
			a.finish(err)
			continue
		}
		switch a.resource.Type {
		case metadata.ResourceBroker:
			if rc.Forwarded {
				// Skip the validation of a forwarded request, because the broker that forwarded it has already
				// validated it.
				continue
			}
			if rc.OnControllerListener && a.resource.Name != "" && a.resource != h.nodeResource() {
				err = checkOtherNode(image, a)
			} else {
				err = h.checkBroker(ctx, image, a)
			}
			if err != nil {
				a.finish(err)
			}
		case metadata.ResourceBrokerLogger:
			if a.legacy {
				a.finish(kafka.Errorf(kerr.InvalidRequest, "Unknown resource type %d", a.resource.Type))
				continue
			}
			a.finish(h.alterLoggers(a, validateOnly))
		}
	}
}

// authorizeAlteration checks the permission to alter a resource's configs. Changing log levels through a controller
// listener requires CLUSTER_ACTION.
func authorizeAlteration(rc *request.Context, resource metadata.ConfigResource) error {
	if resource.Type == metadata.ResourceBrokerLogger && rc.OnControllerListener {
		return rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster)
	}
	return rc.Authorize(kmsg.ACLOperationAlterConfigs, aclResourceOf(resource))
}

// authorizeTopicSettings skips unchanged values, because the legacy API repeats all settings.
func (a *alteration) authorizeTopicSettings(rc *request.Context, image *metadata.Image) error {
	for _, op := range a.ops {
		isSet := op.Op != kmsg.IncrementalAlterConfigOpDelete && op.Value != nil
		if isSet && *op.Value != image.Config(a.resource)[op.Name] {
			if err := rc.AuthorizeTopicSetting(a.resource.Name, op.Name, op.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// authorizeDeadLetters checks that a client that changes a group's settings may write to its dead-letter topic. Nearly
// every setting of a share group affects which records fail.
//
// Differs from Kafka: dead letters are written with the permissions of the client that has chosen the group's
// dead-letter topic. That client needs WRITE on the topic, and READ on each topic whose records are copied. Another
// client must take the settings over to change them. In Kafka, ALTER_CONFIGS on a group is enough to write to any
// dead-letter topic, and to copy the group's failed records to a topic that the client may read.
func (a *alteration) authorizeDeadLetters(rc *request.Context, image *metadata.Image) error {
	var topic string
	if !a.legacy {
		topic = image.Config(a.resource)[config.DeadLetterTopicKey]
	}
	for _, op := range a.ops {
		if op.Name == config.DeadLetterTopicKey && op.Op == kmsg.IncrementalAlterConfigOpDelete {
			topic = ""
		} else if op.Name == config.DeadLetterTopicKey {
			topic = *op.Value
		}
	}
	topic = config.DeadLetterTopic(topic)
	if topic != "" && rc.Authorize(kmsg.ACLOperationWrite, request.Topic(topic)) != nil {
		return kafka.Errorf(kerr.TopicAuthorizationFailed,
			"Changing the settings of a group needs WRITE on its dead-letter topic.")
	}
	return nil
}

// unknownTypeError returns the error for an unknown config resource type. Controllers and brokers use different error
// codes.
func unknownTypeError(rc *request.Context, resource metadata.ConfigResource) error {
	code := kerr.InvalidRequest
	if rc.OnControllerListener {
		code = kerr.UnsupportedVersion
	}
	return kafka.Errorf(code, "Unknown resource type %d", resource.Type)
}

// checkOps rejects duplicate config keys, and null values in any operation except DELETE.
func (a *alteration) checkOps() error {
	seen := map[string]bool{}
	var nulls []string
	for _, op := range a.ops {
		if seen[op.Name] {
			return kafka.Errorf(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[op.Name] = true
		if op.Value == nil && op.Op != kmsg.IncrementalAlterConfigOpDelete {
			nulls = append(nulls, op.Name)
		}
	}
	if len(nulls) > 0 {
		return kafka.Errorf(kerr.InvalidRequest, "Null value not supported for : %s", strings.Join(nulls, ", "))
	}
	return nil
}

// checkBroker validates the configs that would result from altering this broker or the cluster-wide broker defaults.
func (h *Handlers) checkBroker(ctx context.Context, image *metadata.Image, a *alteration) error {
	perBroker := a.resource.Name != ""
	if perBroker && a.resource.Name != nodeName(h.nodeID()) {
		if _, err := strconv.ParseInt(a.resource.Name, 10, 32); err != nil {
			return kafka.Errorf(kerr.InvalidRequest, "Node id must be an integer, but it is: %s", a.resource.Name)
		}
		return kafka.Errorf(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %s",
			h.nodeID(), a.resource.Name)
	}
	next, err := a.applyTo(image.Config(a.resource))
	if err != nil {
		return err
	}
	cluster, node := h.dynamicConfigs(image)
	err = config.ValidateBroker(h.Config, cluster, node, perBroker, next)
	if err != nil || !perBroker || h.CheckListeners == nil {
		return err
	}
	var altered []string
	for _, op := range a.ops {
		altered = append(altered, op.Name)
	}
	if err := h.CheckListeners(ctx, config.ResolveBroker(h.Config, cluster, next), altered); err != nil {
		return kafka.Errorf(kerr.InvalidRequest, "Validation of dynamic config update failed: %v.", err)
	}
	return nil
}

// checkOtherNode validates a change that a client has sent directly to a controller (KIP-919), usually because the
// broker is stopped. The controller does not know that broker's static configuration, so it checks each changed value
// on its own. Values that are already stored never block the change.
func checkOtherNode(image *metadata.Image, a *alteration) error {
	existing := image.Config(a.resource)
	changed, err := a.applyTo(existing)
	if err != nil {
		return err
	}
	if err := checkUncordon(existing, changed); err != nil {
		return err
	}
	maps.DeleteFunc(changed, func(name, value string) bool {
		stored, ok := existing[name]
		return ok && stored == value
	})
	return config.ValidateBrokerDynamic(true, changed)
}

// applyTo returns the broker configs that result from applying the alteration to existing.
func (a *alteration) applyTo(existing map[string]string) (map[string]string, error) {
	next := map[string]string{}
	if !a.legacy {
		maps.Copy(next, existing)
	}
	for _, op := range a.ops {
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpSet:
			next[op.Name] = *op.Value
		case kmsg.IncrementalAlterConfigOpDelete:
			delete(next, op.Name)
		case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
			value, err := alterList(op, existing)
			if err != nil {
				return nil, err
			}
			next[op.Name] = value
		default:
			return nil, kafka.Errorf(kerr.InvalidRequest, "Unknown operations type %d", op.Op)
		}
	}
	return next, nil
}

// alterList applies an APPEND or SUBTRACT operation to a list config. If the config is not set, the operation applies
// to its default value.
func alterList(op kmsg.IncrementalAlterConfigsRequestResourceConfig, existing map[string]string) (string, error) {
	key, ok := config.BrokerKeys().Lookup(op.Name)
	if !ok || !config.BrokerKeys().IsList(key.Name) {
		return "", kafka.Errorf(kerr.InvalidConfig, "Config value %s is not allowed for config key: %s",
			strings.ToLower(op.Op.String()), op.Name)
	}
	var current *string
	if value, ok := existing[op.Name]; ok {
		current = &value
	}
	if op.Op == kmsg.IncrementalAlterConfigOpSubtract {
		return config.BrokerKeys().SubtractFromList(op.Name, current, *op.Value), nil
	}
	return config.BrokerKeys().AppendToList(op.Name, current, *op.Value), nil
}
