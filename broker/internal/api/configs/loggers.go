package configs

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// checkLogger returns an error unless the name of a broker logger resource is this node's ID.
func (h *Handlers) checkLogger(broker string) error {
	if broker == "" {
		return kafka.Errorf(kerr.InvalidRequest, "Broker id must not be empty")
	}
	id, err := parseBrokerID(broker)
	if err == nil && id != h.nodeID() {
		err = kafka.Errorf(kerr.InvalidRequest, "Unexpected broker id, expected %d but received %s", h.nodeID(), broker)
	}
	return err
}

// describeLoggers returns the log levels of this node as config entries.
func (h *Handlers) describeLoggers() (entries []config.Entry) {
	for _, name := range h.Loggers.Names() {
		level := config.LogLevelName(h.Loggers.Level(name))
		entries = append(entries,
			config.Entry{Name: string(name), Value: &level, Source: kmsg.ConfigSourceDynamicBrokerLoggerConfig})
	}
	return entries
}

// alterLoggers changes log levels of this node (KIP-412). If one operation is invalid, it changes nothing.
func (h *Handlers) alterLoggers(a *alteration, validateOnly bool) error {
	id, err := strconv.ParseInt(a.resource.Name, 10, 32)
	switch {
	case err != nil:
		return kafka.Errorf(kerr.InvalidRequest, "Node id must be an integer, but it is: %s", a.resource.Name)
	case kafka.NodeID(id) != h.nodeID():
		return kafka.Errorf(kerr.InvalidRequest, "Unexpected node id. Expected %d, but received %d", h.nodeID(), id)
	}
	for _, op := range a.ops {
		if err := h.checkLoggerOp(op); err != nil {
			return err
		}
	}
	if validateOnly {
		return nil
	}
	for _, op := range a.ops {
		name := loggers.Name(op.Name)
		if op.Op == kmsg.IncrementalAlterConfigOpDelete {
			h.Loggers.Unset(name)
		} else {
			level, _ := config.ParseLogLevel(*op.Value) // checkLoggerOp has accepted the value.
			h.Loggers.Set(name, level)
		}
		h.Logger.Warn("Log level changed", "logger", op.Name, "to", h.Loggers.Level(name))
	}
	return nil
}

func (h *Handlers) checkLoggerOp(op kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
	const notAllowed = "is not allowed for the BROKER_LOGGER resource"
	name := loggers.Name(op.Name)
	switch {
	case op.Op == kmsg.IncrementalAlterConfigOpAppend || op.Op == kmsg.IncrementalAlterConfigOpSubtract:
		return kafka.Errorf(kerr.InvalidRequest, "%s operation %s", strings.ToUpper(op.Op.String()), notAllowed)
	case op.Op != kmsg.IncrementalAlterConfigOpSet && op.Op != kmsg.IncrementalAlterConfigOpDelete:
		return kafka.Errorf(kerr.InvalidRequest, "Unknown operation type %d %s", op.Op, notAllowed)
	case !slices.Contains(h.Loggers.Names(), name):
		return kafka.Errorf(kerr.InvalidConfig, "Logger %s does not exist!", op.Name)
	case op.Op == kmsg.IncrementalAlterConfigOpDelete && name == loggers.Root:
		return kafka.Errorf(kerr.InvalidRequest, "Removing the log level of the %s logger is not allowed", name)
	case op.Op == kmsg.IncrementalAlterConfigOpDelete:
		return nil
	}
	if _, ok := config.ParseLogLevel(*op.Value); ok {
		return nil
	}
	return kafka.Errorf(kerr.InvalidConfig,
		"Cannot set the log level of %s to %s as it is not a supported log level. "+
			"Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN", op.Name, *op.Value)
}
