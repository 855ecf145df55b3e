package kafkascripts

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
)

// logDirsScript corresponds to LogDirsCommand.
func logDirsScript() script {
	return script{
		name:       "kafka-log-dirs",
		summary:    "Print the log directories of brokers and the sizes of their replicas as JSON.",
		equivalent: "moldau cluster log-dirs",
		classes:    []string{"LogDirsCommand"},
		run:        runLogDirs,
		flags: connectionFlags(
			flag{name: "describe", help: "Describe the log directories."},
			flag{name: "topic-list", arg: "topic,...", help: "List only the replicas of these topics."},
			flag{name: "broker-list", arg: "id,...", help: "Query only these brokers."},
		),
	}
}

// The types below are the output of kafka-log-dirs. Their fields are in the order in which Kafka's tool prints them.
type (
	logDirsJSON struct {
		Brokers []brokerJSON `json:"brokers"`
		Version int          `json:"version"`
	}
	brokerJSON struct {
		Broker  int32        `json:"broker"`
		LogDirs []logDirJSON `json:"logDirs"`
	}
	logDirJSON struct {
		Partitions []replicaJSON `json:"partitions"`
		Error      *string       `json:"error"`
		LogDir     string        `json:"logDir"`
	}
	replicaJSON struct {
		Partition string `json:"partition"`
		Size      int64  `json:"size"`
		OffsetLag int64  `json:"offsetLag"`
		IsFuture  bool   `json:"isFuture"`
	}
)

func runLogDirs(ctx context.Context, in *invocation) error {
	if err := in.require("bootstrap-server", "describe"); err != nil {
		return err
	}
	brokers, err := parseBrokerList(in.value("broker-list"))
	if err != nil {
		return err
	}
	c, err := in.connect(ctx)
	if err != nil {
		return err
	}
	running, err := c.nodeIDs(ctx)
	if err != nil {
		return err
	}
	if unknown := without(sortedSet(brokers), running); len(unknown) > 0 {
		return failf("ERROR: The given brokers do not exist from --broker-list: %s. Current existent brokers: %s",
			joinValues(unknown, ","), joinValues(running, ","))
	}
	brokers = sortedSet(brokers)
	if len(brokers) == 0 {
		brokers = running
	}
	in.println("Querying brokers for log directories information")
	out := logDirsJSON{Version: 1}
	for _, id := range brokers {
		dirs, err := kadm.NewClient(c.kgo).DescribeBrokerLogDirs(ctx, id, nil)
		if err != nil {
			return err
		}
		broker := brokerJSON{Broker: id, LogDirs: []logDirJSON{}}
		for _, dir := range dirs.Sorted() {
			broker.LogDirs = append(broker.LogDirs, newLogDirJSON(dir, splitList(in.value("topic-list"))))
		}
		out.Brokers = append(out.Brokers, broker)
	}
	in.printf("Received log directory information from brokers %s\n", joinValues(brokers, ","))
	return in.printJSON(out)
}

func newLogDirJSON(dir kadm.DescribedLogDir, topics []string) logDirJSON {
	out := logDirJSON{LogDir: dir.Dir, Partitions: []replicaJSON{}}
	if code, ok := errors.AsType[*kerr.Error](dir.Err); ok {
		out.Error = new(exceptionClass(code))
	}
	for _, p := range dir.Topics.Sorted() {
		if len(topics) == 0 || slices.Contains(topics, p.Topic) {
			name := kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}.String()
			out.Partitions = append(out.Partitions, replicaJSON{name, p.Size, p.OffsetLag, p.IsFuture})
		}
	}
	return out
}

func parseBrokerList(list string) ([]int32, error) {
	var ids []int32
	for _, text := range splitList(list) {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return nil, cmdline.WithHint(failf("For input string: %q", text), "--broker-list takes IDs, such as 1,2,3")
		}
		ids = append(ids, int32(id))
	}
	return ids, nil
}

// splitList returns the non-empty elements of a comma-separated list.
func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}
