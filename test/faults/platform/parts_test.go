//go:build e2e

package platform

import (
	"context"
	"slices"
)

// part is one feature in the pipeline. Its functions add to the outputs, statuses and hooks of the platform.
type part struct {
	name string
	// needs lists earlier parts, without which this part cannot run.
	needs []string
	// prepare runs before any part starts, so it can change what earlier parts do. It may be nil, and so may start.
	prepare func(*platform)
	start   func(*platform)
}

func (p part) String() string { return p.name }

// allParts lists the parts in the order in which they start. Every run has the first one.
func allParts() []part {
	return []part{
		{name: "capture", start: startCapture},
		{name: "null-defaults", prepare: addColumnDefault},
		{name: "row-security", prepare: addRestrictedTable},
		{name: "topic-rules", prepare: addTopicRule},
		{name: "tiering", start: startTiering},
		{name: "diskless", start: startDiskless},
		{name: "schema-validation", start: validateSchemas},
		{name: "schema-ids", start: watchSchemaIDs},
		{name: "sql-join", start: startJoin},
		{name: "sql-window", needs: []string{"sql-join"}, start: startWindow},
		{name: "audit", needs: []string{"sql-join"}, start: watchAuditLog},
		{name: "streams", start: startApplication},
		{name: "streams-window", needs: []string{"streams"}, prepare: addApplicationWindows},
		{name: "iceberg", start: startTables},
		{name: "jdbc", start: startJDBCSinks},
		{name: "s3", start: startS3Sink},
		{name: "mirror", start: startMirror},
		{name: "mirror-all-topics", needs: []string{"mirror"}, start: mirrorAllTopics},
		{name: "delayed-queue", start: startDelayedQueue},
		{name: "doctor", start: watchDoctor},
		{name: "overviews", start: watchOverviews},
		{name: "failover", prepare: addFailover},
	}
}

// selectParts returns the parts that the flag -parts selects, and those that they need.
func selectParts(names string) ([]part, error) {
	all := allParts()
	selected, err := selectByName(all, names)
	if err != nil {
		return nil, err
	}
	wanted := append(namesOf(selected), all[0].name)
	for _, p := range slices.Backward(all) {
		if slices.Contains(wanted, p.name) {
			wanted = append(wanted, p.needs...)
		}
	}
	return slices.DeleteFunc(all, func(p part) bool { return !slices.Contains(wanted, p.name) }), nil
}

// output is a result of the pipeline, such as a topic or a table.
type output struct {
	name string
	// read returns what the output has now.
	read reader
	// want computes what the output must have at the end.
	want func(*batch) expectation
	// recentOrders lets faults wait for an order. It returns at least the newest rows, and their keys are the IDs of
	// orders. It is nil for an output with other keys.
	recentOrders reader
}

type reader func(context.Context) (rows, error)

// tableCopy describes an output that must equal a table of the source.
func tableCopy(name, table string, read reader) output {
	o := output{name: name, read: read, want: func(b *batch) expectation { return b.copyOf(table) }}
	if table == "orders" {
		o.recentOrders = read
	}
	return o
}

// status is something that the platform says about itself. check must return nil at the end.
type status struct {
	name  string
	check func(context.Context) error
}

func (p *platform) addStatus(name string, check func(context.Context) error) {
	p.statuses = append(p.statuses, status{name, check})
}
