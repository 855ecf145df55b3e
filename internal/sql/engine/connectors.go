package engine

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// connector is the part of Kafka Connect's description of a connector that the statements show.
type connector struct {
	Info struct {
		Config map[string]string
	}
	Status struct {
		Type      string
		Connector struct{ State, Trace string }
		Tasks     []struct {
			ID           int
			State, Trace string
		}
	}
}

// callConnect sends a request to Kafka Connect, which checks the user's permissions and hides secrets.
func (c *call) callConnect(method, target string, in, out any) error {
	transport := c.config.Host.Connect(c.user)
	return classifyHTTP(registryclient.Client{Transport: transport}.Do(c.ctx, method, target, in, out))
}

// classifyHTTP converts an error response of another service to the class that fits its status.
func classifyHTTP(err error) error {
	class := types.ErrInvalid
	switch status := registryclient.StatusOf(err); {
	case status == 0:
		return err
	case status == http.StatusNotFound:
		class = types.ErrNotFound
	case status == http.StatusConflict:
		class = types.ErrConflict
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		class = types.ErrDenied
	case status >= http.StatusInternalServerError:
		class = types.ErrUnavailable
	}
	return class.Errorf("%v", err)
}

func connectorPath(name string) string {
	return "/connectors/" + strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
}

func (c *call) createConnector(s *syntax.CreateConnector) (*api.Result, error) {
	name, config := s.Name.Name, map[string]string{}
	if s.IfNotExists && c.callConnect(http.MethodGet, connectorPath(name), nil, nil) == nil {
		return &api.Result{Message: fmt.Sprintf("Connector %s already exists", name)}, nil
	}
	for _, property := range s.With {
		if property.Value.Kind != syntax.NullLiteral {
			config[property.Name] = property.Value.Value
		}
	}
	result := &api.Result{Message: "Created connector " + name}
	request := map[string]any{"name": name, "config": config}
	return result, c.callConnect(http.MethodPost, "/connectors", request, &result.Connect)
}

func (c *call) dropConnector(s *syntax.DropConnector) (*api.Result, error) {
	err := c.callConnect(http.MethodDelete, connectorPath(s.Name.Name), nil, nil)
	if s.IfExists && errors.Is(err, types.ErrNotFound) {
		return &api.Result{Message: fmt.Sprintf("Connector %s does not exist", s.Name.Name)}, nil
	}
	return &api.Result{Message: "Dropped connector " + s.Name.Name}, err
}

// listConnectors calls keep for each connector in the order of their names, and returns the JSON of those it keeps.
func (c *call) listConnectors(keep func(name string, described connector) bool) (json.RawMessage, error) {
	var response json.RawMessage
	if err := c.callConnect(http.MethodGet, "/connectors?expand=info&expand=status", nil, &response); err != nil {
		return nil, err
	}
	var raw map[string]json.RawMessage
	var decoded map[string]connector
	if err := cmp.Or(json.Unmarshal(response, &raw), json.Unmarshal(response, &decoded)); err != nil {
		return nil, fmt.Errorf("read the response of Kafka Connect: %w", err)
	}
	for _, name := range sorts.SortedKeys(decoded) {
		if !keep(name, decoded[name]) {
			delete(raw, name)
		}
	}
	return json.Marshal(raw)
}

func (c *call) showConnectors(kind syntax.ShowKind) (result *api.Result, err error) {
	result = newTable("Name", "Kind", "Class", "State", "Running Tasks")
	result.Connect, err = c.listConnectors(func(name string, d connector) bool {
		direction := strings.ToUpper(d.Status.Type)
		if kind != syntax.ShowConnectors && string(kind) != direction+" CONNECTORS" {
			return false
		}
		running := 0
		for _, t := range d.Status.Tasks {
			if t.State == "RUNNING" {
				running++
			}
		}
		addRow(result, name, direction, d.Info.Config["connector.class"], d.Status.Connector.State,
			fmt.Sprintf("%d of %d", running, len(d.Status.Tasks)))
		return true
	})
	return result, err
}

func (c *call) describeConnector(wanted string) (result *api.Result, err error) {
	result = newTable("Task", "State", "Error")
	var names []string
	result.Connect, err = c.listConnectors(func(name string, d connector) bool {
		names = append(names, name)
		if name != wanted {
			return false
		}
		for _, t := range d.Status.Tasks {
			addRow(result, t.ID, t.State, oneLine(t.Trace))
		}
		result.Message = fields("Name", name, "Class", d.Info.Config["connector.class"],
			"State", d.Status.Connector.State, "Error", d.Status.Connector.Trace)
		return true
	})
	if err == nil && !slices.Contains(names, wanted) {
		return nil, types.ErrNotFound.Errorf("connector %s does not exist", wanted).Suggest(wanted, names)
	}
	return result, err
}

func (c *call) showConnectorPlugins() (*api.Result, error) {
	result := newTable("Class", "Kind", "Version")
	if err := c.callConnect(http.MethodGet, "/connector-plugins", nil, &result.Connect); err != nil {
		return nil, err
	}
	var plugins []struct{ Class, Type, Version string }
	if err := json.Unmarshal(result.Connect, &plugins); err != nil {
		return nil, fmt.Errorf("read the response of Kafka Connect: %w", err)
	}
	for _, p := range plugins {
		addRow(result, p.Class, strings.ToUpper(p.Type), p.Version)
	}
	return result, nil
}
