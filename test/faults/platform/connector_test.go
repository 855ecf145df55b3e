//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/connect/api"
)

// settings is the configuration of a connector. In a change, nil removes a setting.
type settings map[string]any

// connector is a connector in one of the clusters.
type connector struct {
	cluster *cluster
	name    string
	// reads has the topics that a sink lists in its configuration.
	reads []string
}

// avroRecords returns the settings for the format of the captured topics, together with more settings.
func avroRecords(more settings) settings {
	all := settings{
		"key.converter":   "org.apache.kafka.connect.converters.LongConverter",
		"value.converter": "io.confluent.connect.avro.AvroConverter",
	}
	maps.Copy(all, more)
	return all
}

// sinkSettings is like avroRecords, and lets the group of a sink notice a dead task within seconds.
func sinkSettings(more settings) settings {
	more["consumer.override.session.timeout.ms"] = "6000"
	more["consumer.override.heartbeat.interval.ms"] = "1000"
	return avroRecords(more)
}

// createConnector creates a connector, and adds its status to the platform.
func (c *cluster) createConnector(name string, config settings) connector {
	created := connector{cluster: c, name: name}
	if topics, ok := config["topics"].(string); ok {
		created.reads = strings.Split(topics, ",")
	}
	c.p.await("the creation of "+name, func(ctx context.Context) error {
		err := created.try(ctx, http.MethodPut, "/config", config)
		if err != nil {
			c.p.bypassRowSecurity(err.Error())
		}
		return err
	})
	c.p.connectors = append(c.p.connectors, created)
	c.p.addStatus("connector "+name, created.checkStatus)
	return created
}

// connectorNamed returns a connector that a part has created.
func (p *platform) connectorNamed(name string) connector {
	return p.connectors[slices.IndexFunc(p.connectors, func(c connector) bool { return c.name == name })]
}

func (c connector) path(suffix string) string { return "/connect/connectors/" + c.name + suffix }

func (c connector) alter(changes settings) {
	c.cluster.send(http.MethodPatch, c.path("/config"), changes, nil)
}

// try sends one request about the connector.
func (c connector) try(ctx context.Context, method, suffix string, body any) error {
	return c.cluster.request(ctx, method, c.path(suffix), body, nil)
}

func (c connector) explain(ctx context.Context) (e api.Explanation, err error) {
	err = c.cluster.get(ctx, c.path("/explain"), &e)
	return e, err
}

// checkStatus returns an error unless all tasks are running, and have neither skipped a record nor raised an alert.
func (c connector) checkStatus(ctx context.Context) error {
	e, err := c.explain(ctx)
	if err != nil {
		return err
	}
	var problems []error
	if e.Connector.State != api.Running || len(e.Tasks) == 0 {
		problems = append(problems, fmt.Errorf("it is %s with %d tasks", e.Connector.State, len(e.Tasks)))
	}
	for _, task := range e.Tasks {
		switch r := task.Report; {
		case task.State != api.Running || r == nil:
			problems = append(problems, fmt.Errorf("task %d is %s: %s", task.ID, task.State, task.Trace))
		case r.Skipped > 0:
			problems = append(problems, fmt.Errorf("task %d has skipped records: %s", task.ID, r.LastSkip))
		case r.Problem != "":
			problems = append(problems, fmt.Errorf("task %d is retrying: %s", task.ID, r.Problem))
		default:
			for name, message := range r.Alerts {
				if !c.cluster.p.isAboutRestore(name) {
					problems = append(problems, fmt.Errorf("task %d has the alert %s: %s", task.ID, name, message))
				}
			}
		}
	}
	for _, f := range e.Findings {
		if f.IsProblem && strings.Contains(f.Message, "skipped") && !c.cluster.p.isAboutRestore(f.Message) {
			problems = append(problems, errors.New(f.Message))
		}
	}
	return errors.Join(problems...)
}
