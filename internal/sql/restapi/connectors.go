package restapi

import (
	"encoding/json"
	"fmt"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/api"
)

// connector is an element of Connect's expanded list of connectors.
type connector struct {
	Info struct {
		Config map[string]string `json:"config"`
	} `json:"info"`
	Status json.RawMessage `json:"status"`
}

type connectorStatus struct {
	Type      string      `json:"type"`
	Connector taskState   `json:"connector"`
	Tasks     []taskState `json:"tasks"`
}

type taskState struct {
	State string `json:"state"`
}

// decode returns the parts of Connect's JSON that fit T.
func decode[T any](data json.RawMessage) (value T) {
	_ = json.Unmarshal(data, &value)
	return value
}

func connectorEntity(r *api.Result) object {
	switch c := r.Command; {
	case c.Verb == "DROP":
		return object{"@type": "drop_connector", "connectorName": c.Name}
	case c.Verb == "CREATE" && len(r.Connect) == 0:
		// The Java client looks for the last two words.
		return object{"@type": "warning_entity", "message": fmt.Sprintf("Connector %s already exists", c.Name)}
	case c.Verb == "CREATE":
		return object{"@type": "connector_info", "info": r.Connect}
	case c.Object == "CONNECTOR PLUGINS":
		plugins := convert(decode[[]object](r.Connect), func(p object) object {
			return object{"className": p["class"], "type": p["type"], "version": p["version"]}
		})
		return object{"@type": "connector_plugins_list", "connectorsPlugins": plugins}
	}
	all := decode[map[string]connector](r.Connect)
	names := sorts.SortedKeys(all)
	if r.Command.Verb == "DESCRIBE" {
		c := all[names[0]]
		return object{
			"@type": "connector_description", "connectorClass": c.Info.Config["connector.class"], "status": c.Status,
			"sources": []any{}, "topics": []any{},
		}
	}
	return object{"@type": "connector_list", "connectors": convert(names, func(name string) object {
		status := decode[connectorStatus](all[name].Status)
		return object{
			"name": name, "type": status.Type, "className": all[name].Info.Config["connector.class"],
			"state": status.summary(),
		}
	})}
}

func (s connectorStatus) summary() string {
	const running = "RUNNING"
	state, n := s.Connector.State, 0
	if state != running {
		return state
	}
	for _, task := range s.Tasks {
		if task.State == running {
			n++
		}
	}
	if n == 0 && len(s.Tasks) > 0 {
		state = "WARNING"
	}
	return fmt.Sprintf("%s (%d/%d tasks RUNNING)", state, n, len(s.Tasks))
}
