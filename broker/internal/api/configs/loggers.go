package configs

import (
	"log/slog"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// rootLogger is the name of the node's only logger.
const rootLogger = "root"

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

// describeLoggers returns the log level of this node as a config entry.
func (h *Handlers) describeLoggers() []config.Entry {
	if h.LogLevel == nil {
		return nil
	}
	name := config.LogLevelName(h.LogLevel.Level())
	return []config.Entry{{Name: rootLogger, Value: &name, Source: kmsg.ConfigSourceDynamicBrokerLoggerConfig}}
}

// alterLoggers sets the log level of this node (KIP-412).
//
// Differs from Kafka: a node has one log level, which is that of the logger named root. There are no per-class loggers.
func (h *Handlers) alterLoggers(a *alteration, validateOnly bool) error {
	id, err := strconv.ParseInt(a.resource.Name, 10, 32)
	switch {
	case err != nil:
		return kafka.Errorf(kerr.InvalidRequest, "Node id must be an integer, but it is: %s", a.resource.Name)
	case kafka.NodeID(id) != h.nodeID():
		return kafka.Errorf(kerr.InvalidRequest, "Unexpected node id. Expected %d, but received %d", h.nodeID(), id)
	}
	wanted := make([]slog.Level, 0, len(a.ops))
	for _, op := range a.ops {
		level, err := h.requestedLevel(op)
		if err != nil {
			return err
		}
		wanted = append(wanted, level)
	}
	if validateOnly || len(wanted) == 0 {
		return nil
	}
	h.LogLevel.Set(wanted[len(wanted)-1])
	h.Logger.Warn("Log level changed", "level", h.LogLevel.Level())
	return nil
}

func (h *Handlers) requestedLevel(op kmsg.IncrementalAlterConfigsRequestResourceConfig) (slog.Level, error) {
	const notAllowed = "is not allowed for the BROKER_LOGGER resource"
	exists := op.Name == rootLogger && h.LogLevel != nil
	switch {
	case op.Op == kmsg.IncrementalAlterConfigOpAppend || op.Op == kmsg.IncrementalAlterConfigOpSubtract:
		return 0, kafka.Errorf(kerr.InvalidRequest, "%s operation %s", strings.ToUpper(op.Op.String()), notAllowed)
	case op.Op != kmsg.IncrementalAlterConfigOpSet && op.Op != kmsg.IncrementalAlterConfigOpDelete:
		return 0, kafka.Errorf(kerr.InvalidRequest, "Unknown operation type %d %s", op.Op, notAllowed)
	case !exists:
		return 0, kafka.Errorf(kerr.InvalidConfig, "Logger %s does not exist!", op.Name)
	case op.Op == kmsg.IncrementalAlterConfigOpDelete:
		return 0, kafka.Errorf(kerr.InvalidRequest, "Removing the log level of the %s logger is not allowed",
			rootLogger)
	}
	if level, ok := config.ParseLogLevel(*op.Value); ok {
		return level, nil
	}
	return 0, kafka.Errorf(kerr.InvalidConfig,
		"Cannot set the log level of %s to %s as it is not a supported log level. "+
			"Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN", op.Name, *op.Value)
}
