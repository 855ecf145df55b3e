package rest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/service"
)

// configScope is whose configurations a path is about: a topic's, a broker's, or the defaults of all brokers.
type configScope struct {
	kind     string
	resource kmsg.ConfigResourceType
	// wildcard is the one of the path that names the resource; empty for the defaults.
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
		return each(brokers, func(b kmsg.MetadataResponseBroker) string { return fmt.Sprint(b.NodeID) }), err
	case name == "-":
		return c.ordinaryTopics()
	default:
		return []string{name}, nil
	}
}

func (c *call) onConfigs(err error, name string, op kmsg.ACLOperation) error {
	return c.onCluster(c.onTopic(err, name, op), op)
}

func (c *call) describeConfigs(resource kmsg.ConfigResourceType, names []string) ([]kmsg.DescribeConfigsResponseResource, error) {
	if len(names) == 0 {
		return nil, nil
	}
	req := kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: each(names, func(name string) kmsg.DescribeConfigsRequestResource {
		return kmsg.DescribeConfigsRequestResource{ResourceType: resource, ResourceName: name}
	})}
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		err = cmp.Or(err, c.onConfigs(refusal(r.ErrorCode, r.ErrorMessage), r.ResourceName, kmsg.ACLOperationDescribeConfigs))
		slices.SortFunc(r.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return cmp.Compare(a.Name, b.Name) })
	}
	return resp.Resources, err
}

func (s configScope) configs(c *call) (found []object, err error) {
	names, err := s.names(c)
	if err != nil {
		return nil, err
	}
	described, err := c.describeConfigs(s.resource, names)
	for _, r := range described {
		for _, config := range r.Configs {
			if !c.selects("name", config.Name) {
				continue
			}
			fields := object{
				"name": config.Name, "value": config.Value, "source": config.Source.String(), "is_default": config.Source == kmsg.ConfigSourceDefaultConfig,
				"is_read_only": config.ReadOnly, "is_sensitive": config.IsSensitive,
				"synonyms": each(config.ConfigSynonyms, func(s kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) object {
					return object{"name": s.Name, "value": s.Value, "source": s.Source.String()}
				}),
			}
			at := place{s.wildcard + "s", r.ResourceName, "configs", config.Name}
			switch s.wildcard {
			case "topic":
				fields["topic_name"] = r.ResourceName
			case "broker":
				fields["broker_id"] = json.Number(r.ResourceName)
			default:
				fields["config_type"], at = "BROKER", place{"broker-configs", config.Name}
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
	if change.Name = c.r.PathValue("name"); c.r.Method == http.MethodDelete {
		change.Operation = "DELETE"
	}
	return nil, s.alter(c, configChanges{Data: []configChange{change}})
}

func (s configScope) alter(c *call, changes configChanges) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: s.resource, ResourceName: c.r.PathValue(s.wildcard)}
	if _, err := s.names(c); err != nil || resource.ResourceName == "-" {
		return cmp.Or(err, c.notFound())
	}
	for _, change := range changes.Data {
		op, err := kmsg.ParseIncrementalAlterConfigOp(cmp.Or(change.Operation, "SET"))
		if err != nil {
			return service.Errorf(http.StatusBadRequest, "The operation on %s is SET or DELETE, not %s", change.Name, change.Operation)
		}
		resource.Configs = append(resource.Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: change.Name, Op: op, Value: change.Value})
	}
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}, ValidateOnly: changes.ValidateOnly}
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return err
	}
	return c.onConfigs(refusal(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage), resource.ResourceName, kmsg.ACLOperationAlterConfigs)
}
