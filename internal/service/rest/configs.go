package rest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

// configScope identifies which configs an endpoint serves: those of a topic, those of a broker, or the cluster-wide
// broker defaults.
type configScope struct {
	kind     string
	resource kmsg.ConfigResourceType
	// wildcard is the name of the path wildcard that identifies the resource. It is empty for the cluster-wide
	// defaults.
	wildcard string
}

type configChange struct {
	Name      string  `json:"name"`
	Value     *string `json:"value"`
	Operation string  `json:"operation"`
}

func (s configScope) names(c *call) ([]string, error) {
	switch name := c.r.PathValue(s.wildcard); {
	case s.wildcard == "broker":
		brokers, err := c.selectedBrokers()
		return mapSlice(brokers, func(b kmsg.MetadataResponseBroker) string { return fmt.Sprint(b.NodeID) }), err
	case name == "-":
		return c.nonInternalTopics()
	default:
		return []string{name}, nil
	}
}

func (c *call) explainConfigError(err error, name string, op kmsg.ACLOperation) error {
	return c.explainClusterError(c.explainTopicError(err, name, op), op)
}

func (c *call) describeConfigs(resource kmsg.ConfigResourceType, names []string) ([]admin.ConfigListing, error) {
	listings, err := c.operations(adminTimeout).ListConfigs(c.ctx,
		mapSlice(names, func(name string) admin.ConfigResource {
			return admin.ConfigResource{Type: resource, Name: name}
		}))
	for _, l := range listings {
		err = cmp.Or(err, c.explainConfigError(brokerError(l.Err), l.Resource.Name, kmsg.ACLOperationDescribeConfigs))
	}
	return listings, err
}

func (s configScope) configs(c *call) (found []object, err error) {
	names, err := s.names(c)
	if err != nil {
		return nil, err
	}
	described, err := c.describeConfigs(s.resource, names)
	for _, r := range described {
		for _, config := range r.Entries {
			if !c.selects("name", config.Key) {
				continue
			}
			fields := object{
				"name":         config.Key,
				"value":        config.Value,
				"source":       config.SourceCode.String(),
				"is_default":   config.SourceCode == kmsg.ConfigSourceDefaultConfig,
				"is_read_only": config.ReadOnly,
				"is_sensitive": config.Sensitive,
				"synonyms": mapSlice(config.Synonyms, func(s admin.ConfigSynonym) object {
					return object{"name": s.Key, "value": s.Value, "source": s.SourceCode.String()}
				}),
			}
			at := resourcePath{s.wildcard + "s", r.Resource.Name, "configs", config.Key}
			switch s.wildcard {
			case "topic":
				fields["topic_name"] = r.Resource.Name
			case "broker":
				fields["broker_id"] = json.Number(r.Resource.Name)
			default:
				fields["config_type"] = "BROKER"
				at = resourcePath{"broker-configs", config.Key}
			}
			found = append(found, c.resource(s.kind, at, fields))
		}
	}
	return found, err
}

type configChanges struct {
	Data         []configChange `json:"data"`
	ValidateOnly bool           `json:"validate_only"`
}

func (s configScope) alterMany(c *call) (any, error) {
	var changes configChanges
	if err := service.ReadJSON(c.r, &changes); err != nil {
		return nil, err
	}
	return nil, s.alter(c, changes)
}

func (s configScope) alterOne(c *call) (any, error) {
	var change configChange
	if err := service.ReadJSON(c.r, &change); err != nil {
		return nil, err
	}
	change.Name = c.r.PathValue("name")
	if c.r.Method == http.MethodDelete {
		change.Operation = "DELETE"
	}
	return nil, s.alter(c, configChanges{Data: []configChange{change}})
}

func (s configScope) alter(c *call, changes configChanges) error {
	resource := admin.ConfigResource{Type: s.resource, Name: c.r.PathValue(s.wildcard)}
	req := admin.AlterConfigsRequest{Resource: resource, SkipExistenceCheck: true, DryRun: changes.ValidateOnly}
	if _, err := s.names(c); err != nil || resource.Name == "-" {
		return cmp.Or(err, c.notFound())
	}
	for _, change := range changes.Data {
		op, err := kmsg.ParseIncrementalAlterConfigOp(cmp.Or(change.Operation, "SET"))
		if err != nil {
			return service.Errorf(http.StatusBadRequest, "The operation on %s must be SET or DELETE, not %s",
				change.Name, change.Operation)
		}
		req.Changes = append(req.Changes, admin.ConfigChange{Key: change.Name, Op: op, Value: change.Value})
	}
	_, err := c.operations(adminTimeout).AlterConfigs(c.ctx, req)
	return c.explainConfigError(brokerError(err), resource.Name, kmsg.ACLOperationAlterConfigs)
}
